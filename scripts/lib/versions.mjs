// Compares the versions of tools. install.mjs loads this module, so it must import no npm package.

/**
 * Compares two versions by their major and minor numbers. Patch numbers are ignored.
 *
 * @param {string} version
 * @param {string} minVersion
 */
export function isOlderVersion(version, minVersion) {
  const [major, minor = 0] = version.split('.').map(Number);
  const [minMajor, minMinor = 0] = minVersion.split('.').map(Number);
  return major === minMajor ? minor < minMinor : major < minMajor;
}
