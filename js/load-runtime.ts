// Loads the larger part of the package when it is first needed, so that it does not delay an app's
// start.

type Runtime = typeof import('./runtime.js');

let runtime: Promise<Runtime> | undefined;

/** If the chunk cannot be loaded, for example while offline, the next call tries again. */
export function loadRuntime(): Promise<Runtime> {
  runtime ??= import('./runtime.js').catch((error: unknown) => {
    runtime = undefined;
    throw error;
  });
  return runtime;
}
