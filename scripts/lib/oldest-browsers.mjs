// The oldest browsers that the plugin supports. The build compiles for them, and the lint rejects
// what they may lack. tests/tools/oldest-browsers.test.mjs compares the README with this list.

/**
 * The first versions with `Object.hasOwn`, by which `isSupportedRuntime()` in
 * js/platform/environment.ts recognizes them. Safari's version is also that of iOS.
 */
export const OLDEST_BROWSERS = { Chrome: '93', Edge: '93', Firefox: '92', Safari: '15.4' };

/** The last year that ended before any of them was released. They have all of its Baseline. */
export const BASELINE_YEAR = 2020;

/** The later features that they all have and the plugin uses, by their IDs in web-features. */
export const LATER_FEATURES = ['broadcast-channel', 'error-cause', 'object-hasown'];
