// The child process for shared.test.mjs.
import { serveParent } from '../../../tools/shared/child-process.js';

serveParent({
  echo(value, emit) {
    emit(value);
    return value;
  },
  fail() {
    throw Object.assign(new Error('missing'), { name: 'not_found', status: 404 });
  },
  exit: () => process.exit(7),
  hang: () => new Promise(() => {}),
});
