// Finds code of the app that the plugin's own requests would bypass. If there is any, the database
// is reached through PouchDB's methods instead.
import { CORE_METHODS } from '../../../pouchdb-internals/builtin-code.js';
import type { PouchInstance } from '../../../pouchdb-internals/members.js';
import { isBuiltinHttpMethod, isWrapped } from '../../../pouchdb-internals/wrappers.js';
import { capabilitiesOf } from './capabilities.js';

/** Returns why the plugin's own requests would bypass code of the app, if they would. */
export function findBypassedCode(pouch: PouchInstance): string | undefined {
  // The requests stand in for all of these methods.
  const replaced = CORE_METHODS.find((name) => !isBuiltinHttpMethod(pouch, name));
  if (replaced) return `the method ${replaced} was replaced`;
  // The plugin's GETs pass through the wrappers of `bulkGet`, and PouchDB's through those of `get`.
  if (isWrapped(pouch, 'get') && !isWrapped(pouch, 'bulkGet'))
    return 'get is wrapped, and bulkGet is not';
  if (capabilitiesOf(pouch).isDisabled('ownFeed'))
    return 'a wrapper changes the options of the feed';
  return undefined;
}
