// Makes this package available to tools/doctor, a separate npm package that imports it by name.
import { existsSync, mkdirSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { root } from './run.mjs';

/** Symlinks the repository root into tools/doctor/node_modules, unless the link already exists. */
export function linkPackageIntoDoctor() {
  const linkPath = join(root, 'tools', 'doctor', 'node_modules', 'pouchdb-fast-sync');
  if (existsSync(linkPath)) return;
  mkdirSync(dirname(linkPath), { recursive: true });
  // On Windows, a junction needs no administrator rights. Other platforms ignore the link type.
  symlinkSync(root, linkPath, 'junction');
}
