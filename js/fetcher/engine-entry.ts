// The entry point of the chunk that needs WebAssembly. The React Native build replaces this file.
export { instantiateEngine } from '../engine/instantiate.js';
export { bulkGetWithEngine } from './wasm-bulk-get.js';
export { WasmFetcher } from './wasm-fetcher.js';
