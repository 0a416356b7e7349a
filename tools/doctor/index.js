// What apps and pages import; the command is bin.js.
export { diagnose } from './diagnose/index.js';
