// The only code that is loaded lazily. The build makes it one file without imports, so that loading
// the engine takes one request.
export { gzippedBase64 } from '../../pkg/engine-bytes.js';
export { createBindings } from '../../pkg/engine.js';
