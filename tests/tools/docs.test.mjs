// Checks that the documentation only refers to files and headings that exist.

import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { test } from 'node:test';
import GithubSlugger from 'github-slugger';
import { listFiles } from '../../scripts/lib/files.mjs';
import { root } from '../../scripts/lib/run.mjs';

const CONTRIBUTOR_PAGES = ['ARCHITECTURE.md', 'CONTRIBUTING.md'];

const PAGES = [
  ...CONTRIBUTOR_PAGES,
  'README.md',
  'CHANGELOG.md',
  'docs',
  'examples/electron-notes/README.md',
];

/** Matches a path from the repository root, in code or in a command. */
const PATH_PATTERN = /(?<=[` ])(?:docs|js|scripts|src|tests|tools|www)\/[\w./-]*/g;

/** Matches a relative Markdown link, and captures its path and its anchor, which may be empty. */
const RELATIVE_LINK_PATTERN = /\]\((?!\w+:)([^)#\s]*)#?([^)\s]*)\)/g;

/**
 * Returns the anchors that GitHub and npm give the headings of a page, and the explicit ones.
 *
 * @param {string} markdown
 */
function listAnchors(markdown) {
  const slugger = new GithubSlugger();
  const headings = [...markdown.matchAll(/^#+ (.+)$/gm)].map(([, text]) => slugger.slug(text));
  const explicitAnchors = [...markdown.matchAll(/<a id="(.+?)">/g)].map(([, id]) => id);
  return [...headings, ...explicitAnchors];
}

test('every relative link leads to a file and its heading', () => {
  const paths = PAGES.map((page) => join(root, page));
  for (const page of listFiles(paths, '.md')) {
    const markdown = readFileSync(page, 'utf8');
    for (const [, path, anchor] of markdown.matchAll(RELATIVE_LINK_PATTERN)) {
      const target = path ? join(dirname(page), path) : page;
      assert.ok(existsSync(target), `${page} links to ${path}`);
      if (!anchor) continue;
      const anchors = listAnchors(readFileSync(target, 'utf8'));
      assert.ok(anchors.includes(anchor), `${page} links to ${path}#${anchor}`);
    }
  }
});

test("no published page links to a contributors' page, which the tarball lacks", () => {
  const paths = ['README.md', 'CHANGELOG.md', 'docs'].map((page) => join(root, page));
  for (const page of listFiles(paths, '.md')) {
    for (const [, path] of readFileSync(page, 'utf8').matchAll(RELATIVE_LINK_PATTERN)) {
      assert.ok(!CONTRIBUTOR_PAGES.includes(basename(path)), `${page} links to ${path}`);
    }
  }
});

for (const page of CONTRIBUTOR_PAGES) {
  test(`every path in ${page} exists`, () => {
    const paths = readFileSync(join(root, page), 'utf8').match(PATH_PATTERN);
    const missingPaths = paths.filter((path) => !existsSync(join(root, path)));
    assert.deepEqual(missingPaths, []);
  });
}
