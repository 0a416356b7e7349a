// Fails unless the versions, the changelog and the `repository` fields are ready for a release.
//
// Usage: node scripts/check-release.mjs TAG OWNER/NAME
import { findReleaseProblems } from './lib/release.mjs';
import { CliError, root, runScript } from './lib/run.mjs';

await runScript(async () => {
  const [tag, repository] = process.argv.slice(2);
  if (!repository) throw new CliError('Usage: node scripts/check-release.mjs TAG OWNER/NAME');
  const problems = findReleaseProblems({ dir: root, tag, repository });
  if (problems.length > 0) {
    throw new CliError(
      `${tag} cannot be published. See "Releasing" in CONTRIBUTING.md.\n  ${problems.join('\n  ')}`,
    );
  }
});
