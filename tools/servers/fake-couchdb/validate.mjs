// Decides whether a user may write a document: runs the `validate_doc_update` functions, and
// restricts design documents to admins.

import { documentToJson } from './document.mjs';
import { CouchError, forbidden, unauthorized } from './errors.mjs';
import { getNewestRev } from './rev-tree.mjs';

/** @import { Database, SecurityGroup, UserContext } from './database.mjs' */
/** @import { IncomingDoc } from './document.mjs' */
/** @import { RevNode } from './rev-tree.mjs' */

/** The globals that CouchDB provides to the functions in design documents. */
const QUERY_SERVER_GLOBALS = `
  const isArray = Array.isArray;
  const toJSON = JSON.stringify;
  const log = () => {};
  const sum = (numbers) => numbers.reduce((total, number) => total + number, 0);
`;

/**
 * Compiled functions by source. Tests write thousands of documents one at a time, and each write
 * would otherwise compile the functions again.
 *
 * @type {Map<string, Function>}
 */
const compiledFunctions = new Map();

/**
 * Compiles a function from a design document. There is no sandbox, which is only acceptable
 * because the source comes from the tests.
 *
 * @param {string} source
 * @returns {Function}
 */
export function compileFunction(source) {
  if (!compiledFunctions.has(source)) {
    const expression = source.trim().replace(/;$/, '');
    const evaluate = new Function(`${QUERY_SERVER_GLOBALS} return (${expression});`);
    compiledFunctions.set(source, evaluate());
  }
  return compiledFunctions.get(source);
}

/**
 * Returns the `validate_doc_update` functions of a database.
 *
 * @param {Database} db
 * @returns {Function[]}
 */
export function getValidators(db) {
  const validators = [];
  for (const id of db.designIds) {
    const content = db.docs.get(id)?.tree.winner().content;
    const source = content?.body.validate_doc_update;
    if (typeof source === 'string' && !content.deleted) validators.push(compileFunction(source));
  }
  return validators;
}

/**
 * Returns whether a section of a `_security` object lists the user by name or by role.
 *
 * @param {SecurityGroup | undefined} group
 * @param {UserContext} user
 */
export function isInSecurityGroup(group, user) {
  const names = group?.names ?? [];
  const roles = group?.roles ?? [];
  const isListedByName = user.name !== null && names.includes(user.name);
  return isListedByName || user.roles.some((role) => roles.includes(role));
}

/**
 * Returns whether the user is a server admin or an admin of the database.
 *
 * @param {Database} db
 * @param {UserContext} user
 */
export function isDatabaseAdmin(db, user) {
  return user.roles.includes('_admin') || isInSecurityGroup(db.security.admins, user);
}

/**
 * Returns the error with which a write is rejected, or `null` if it is allowed.
 *
 * @param {Database} db
 * @param {Function[]} validators
 * @param {UserContext} user
 * @param {IncomingDoc} doc
 * @param {RevNode | null} ancestor The nearest ancestor whose body is stored.
 * @returns {CouchError | null}
 */
export function findValidationError(db, validators, user, doc, ancestor) {
  if (doc.id.startsWith('_design/')) {
    if (isDatabaseAdmin(db, user)) return null;
    const reason = 'You are not a db or server admin.';
    return user.name === null ? unauthorized(reason) : forbidden(reason);
  }
  if (validators.length === 0) return null;
  const newDoc = {
    _id: doc.id,
    ...(doc.revs.ids.length > 0 && { _rev: getNewestRev(doc.revs), _revisions: doc.revs }),
    ...structuredClone(doc.body),
    ...(doc.deleted && { _deleted: true }),
  };
  const oldDoc = ancestor && documentToJson(doc.id, ancestor, { revs: true });
  const userCtx = { db: db.name, name: user.name, roles: user.roles };
  for (const validate of validators) {
    try {
      validate(newDoc, oldDoc, userCtx, db.security);
    } catch (error) {
      if (error?.forbidden !== undefined) return forbidden(String(error.forbidden));
      if (error?.unauthorized !== undefined) return unauthorized(String(error.unauthorized));
      const name = String(error?.name ?? 'unknown_error');
      return new CouchError(500, name, String(error?.message ?? error));
    }
  }
  return null;
}
