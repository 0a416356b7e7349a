// Checks that a commit is ready to be published under a tag.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

/** Prereleases do not match, because the workflow publishes every version as `latest`. */
const TAG_PATTERN = /^v(\d+\.\d+\.\d+)$/;

const DOCTOR_MANIFEST = 'tools/doctor/package.json';

/**
 * @param {object} release
 * @param {string} release.dir The root of the repository.
 * @param {string} release.tag Such as `v1.2.3`.
 * @param {string} release.repository The GitHub repository that publishes, as `OWNER/NAME`.
 * @returns {string[]} One sentence for each problem.
 */
export function findReleaseProblems({ dir, tag, repository }) {
  const version = TAG_PATTERN.exec(tag)?.[1];
  if (!version) return [`The tag must look like v1.2.3, but is ${tag}.`];

  /** @param {string} file */
  const read = (file) => readFileSync(join(dir, file), 'utf8');
  const plugin = JSON.parse(read('package.json'));
  const doctor = JSON.parse(read(DOCTOR_MANIFEST));
  const crateVersion = /^version = "(.+)"/m.exec(read('Cargo.toml'))?.[1];
  const pluginRange = doctor.dependencies[plugin.name];
  // npm rejects the provenance of a package that names another repository, or none.
  const repositoryUrl = `git+https://github.com/${repository}.git`;

  const fields = [
    ['package.json', 'version', plugin.version, version],
    ['package.json', 'repository.url', plugin.repository?.url, repositoryUrl],
    [DOCTOR_MANIFEST, 'version', doctor.version, version],
    [DOCTOR_MANIFEST, 'repository.url', doctor.repository?.url, repositoryUrl],
    [DOCTOR_MANIFEST, `dependencies.${plugin.name}`, pluginRange, `^${version}`],
    ['Cargo.toml', 'version', crateVersion, version],
  ];
  const problems = fields
    .filter(([, , actual, expected]) => actual !== expected)
    .map(
      ([file, field, actual, expected]) =>
        `${file}: ${field} must be ${expected}, but is ${actual ?? 'missing'}.`,
    );

  const newestRelease = /^## (\S+), \d{4}-\d\d-\d\d$/m.exec(read('CHANGELOG.md'))?.[1];
  if (newestRelease !== version) {
    problems.push(`CHANGELOG.md: the newest release must be headed "## ${version}, YYYY-MM-DD".`);
  }
  return problems;
}
