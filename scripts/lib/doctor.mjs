// tools/doctor/ is a package of its own, and imports this one by its name.
import { existsSync, mkdirSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { root } from './run.mjs';

/** Puts this package where `tools/doctor/` finds it, as an installation would. */
export function linkPackage() {
  const link = join(root, 'tools', 'doctor', 'node_modules', 'pouchdb-fast-sync');
  if (existsSync(link)) return;
  mkdirSync(dirname(link), { recursive: true });
  // The kind that Windows allows to everybody; elsewhere it is an ordinary link.
  symlinkSync(root, link, 'junction');
}
