// Finds code of the app that the plugin's own requests would bypass. If there is any, the database
// is reached through PouchDB's methods instead.
import type { MethodName } from '../../../pouchdb-internals/builtin-code.js';
import type { PouchInstance } from '../../../pouchdb-internals/members.js';
import { isBuiltinHttpMethod, isWrapped } from '../../../pouchdb-internals/wrappers.js';
import { capabilitiesOf } from './capabilities.js';

/** The methods that the plugin's requests stand in for. */
const BYPASSED_METHODS: MethodName[] = [
  'bulkDocs',
  'bulkGet',
  'changes',
  'get',
  'getAttachment',
  'id',
  'info',
  'put',
  'revsDiff',
];

/** Returns why the plugin's own requests would bypass code of the app, if they would. */
export function findBypassedCode(pouch: PouchInstance): string | undefined {
  const replaced = BYPASSED_METHODS.find((name) => !isBuiltinHttpMethod(pouch, name));
  if (replaced) return `the method ${replaced} was replaced`;
  // The plugin's GETs pass through the wrappers of `bulkGet`, and PouchDB's through those of `get`.
  if (isWrapped(pouch, 'get') && !isWrapped(pouch, 'bulkGet'))
    return 'get is wrapped, and bulkGet is not';
  if (capabilitiesOf(pouch).isDisabled('ownFeed'))
    return 'a wrapper changes the options of the feed';
  return undefined;
}

/** Whether the app has replaced or wrapped `changes`, and so may hide or transform rows. */
export function hasCustomFeed(pouch: PouchInstance): boolean {
  return !isBuiltinHttpMethod(pouch, 'changes') || isWrapped(pouch, 'changes');
}
