// The package's public API. The command-line entry point is bin.js.
export { diagnose } from './diagnose/index.js';
