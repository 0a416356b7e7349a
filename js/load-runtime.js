// Loads the larger part of the package when it is first needed, once.

/** @type {Promise<typeof import('./runtime.js')> | undefined} */
let code;

/** A chunk that could not be fetched may be there the next time. */
export function load() {
  code ??= import('./runtime.js').catch((error) => {
    code = undefined;
    throw error;
  });
  return code;
}
