// The filters of the changes feed: `_doc_ids`, `_selector`, `_design`, `_view`, and filter
// functions in design documents. Selectors support only the operators that the tests need.

import { documentToJson } from './document.mjs';
import { badRequest, notFound } from './errors.mjs';
import { isJsonObject } from './http.mjs';
import { compileFunction } from './validate.mjs';

/** @import { Database, StoredDoc } from './database.mjs' */
/** @import { Request } from './http.mjs' */
/** @import { RevNode } from './rev-tree.mjs' */

/**
 * Returns those of a document's revisions that pass the filter.
 *
 * @typedef {(doc: StoredDoc, revisions: RevNode[]) => RevNode[]} Filter
 */

/** The order in which CouchDB sorts values of different types. */
const TYPE_ORDER = ['null', 'boolean', 'number', 'string', 'array', 'object'];

/** @type {Record<string, (value: unknown, operand: any) => boolean>} */
const OPERATORS = {
  $eq: isJsonEqual,
  $ne: (value, operand) => !isJsonEqual(value, operand),
  $gt: (value, operand) => compareJson(value, operand) > 0,
  $gte: (value, operand) => compareJson(value, operand) >= 0,
  $lt: (value, operand) => compareJson(value, operand) < 0,
  $lte: (value, operand) => compareJson(value, operand) <= 0,
  $in: (value, operand) => operand.some((item) => isJsonEqual(item, value)),
  $nin: (value, operand) => !operand.some((item) => isJsonEqual(item, value)),
  $type: (value, operand) => getJsonType(value) === operand,
  $regex: (value, operand) => typeof value === 'string' && new RegExp(operand).test(value),
};

/**
 * Creates the filter that a `_changes` request specifies.
 *
 * @param {Database} db
 * @param {Request} request
 * @param {Record<string, any> | null} body The JSON body of a `POST` request.
 * @returns {Filter}
 * @throws 400 if the parameters are invalid, or 404 if the function or view does not exist.
 */
export function createFilter(db, request, body) {
  const { query } = request;
  const name = query.filter ?? '';
  if (name === '') return (_doc, revisions) => revisions;
  if (name === '_doc_ids') {
    const ids = body?.doc_ids ?? JSON.parse(query.doc_ids ?? 'null');
    if (!Array.isArray(ids)) {
      throw badRequest('`doc_ids` filter parameter is not a list of doc ids.');
    }
    const idSet = new Set(ids);
    return createIdFilter((id) => idSet.has(id));
  }
  if (name === '_selector') {
    if (!body) throw badRequest('Selector must be specified in POST payload');
    if (typeof body.selector !== 'object' || body.selector === null) {
      throw badRequest('Selector error: expected a JSON object');
    }
    return createContentFilter((doc) => matchesSelector(body.selector, doc));
  }
  if (name === '_design') return createIdFilter((id) => id.startsWith('_design'));
  if (name === '_view') return createViewFilter(db, query.view ?? '');
  if (name.startsWith('_')) throw badRequest('unknown builtin filter name');
  return createFunctionFilter(db, name, request);
}

/**
 * @param {(id: string) => boolean} predicate
 * @returns {Filter}
 */
function createIdFilter(predicate) {
  return ({ id }, revisions) => (predicate(id) ? revisions : []);
}

/**
 * @param {(doc: object) => boolean} predicate Called with the JSON of each revision.
 * @returns {Filter}
 */
function createContentFilter(predicate) {
  return ({ id }, revisions) =>
    revisions.filter((node) => predicate(documentToJson(id, node, { revs: true })));
}

/**
 * Creates a filter that passes the documents for which a view's map function emits a row.
 *
 * @param {Database} db
 * @param {string} viewPath In the form `designname/viewname`.
 */
function createViewFilter(db, viewPath) {
  const [designName, viewName, ...extraSegments] = viewPath.split('/').filter(Boolean);
  if (!designName) throw badRequest('`view` filter parameter is not provided.');
  if (!viewName || extraSegments.length > 0) {
    throw badRequest('`view` must be of the form `designname/viewname`');
  }
  const source = getFunctionSource(db, designName, ['views', viewName, 'map']);
  const createMapFunction = new Function('emit', `return (${source.trim().replace(/;$/, '')});`);
  let hasEmitted = false;
  const map = createMapFunction(() => {
    hasEmitted = true;
  });
  return createContentFilter((doc) => {
    hasEmitted = false;
    map(doc);
    return hasEmitted;
  });
}

/**
 * @param {Database} db
 * @param {string} filterPath In the form `designname/filtername`.
 * @param {Request} request
 */
function createFunctionFilter(db, filterPath, { method, query, headers, user }) {
  const [designName, filterName, ...extraSegments] = filterPath.split('/').filter(Boolean);
  if (!filterName || extraSegments.length > 0) {
    throw badRequest('`filter` must be of the form `designname/filtername`');
  }
  const filter = compileFunction(getFunctionSource(db, designName, ['filters', filterName]));
  const req = { method, query, headers, userCtx: user };
  return createContentFilter((doc) => Boolean(filter(doc, req)));
}

/**
 * Returns the source of a function in a design document.
 *
 * @param {Database} db
 * @param {string} designName The document's ID without `_design/`.
 * @param {string[]} keys The path to the function, such as `['filters', 'mine']`.
 * @returns {string}
 */
function getFunctionSource(db, designName, keys) {
  /** @type {any} */
  let value = db.get(`_design/${designName}`);
  if (!value || value._deleted) throw notFound('missing');
  for (const key of keys) {
    value = value?.[key];
    if (value === undefined) throw notFound(`missing json key: ${key}`);
  }
  return value;
}

/**
 * @param {Record<string, any>} selector
 * @param {unknown} value A document, or an object nested in one.
 * @returns {boolean}
 */
function matchesSelector(selector, value) {
  // An empty selector matches everything, except inside `$and`, `$or` or `$nor`.
  const matchesClause = (clause) =>
    Object.keys(clause).length > 0 && matchesSelector(clause, value);
  return Object.entries(selector).every(([key, operand]) => {
    if (key === '$and') return operand.every(matchesClause);
    if (key === '$or') return operand.some(matchesClause);
    if (key === '$nor') return !operand.some(matchesClause);
    if (key === '$not') return !matchesSelector(operand, value);
    const fieldValue = key.split('.').reduce((parent, field) => parent?.[field], value);
    return matchesCondition(operand, fieldValue);
  });
}

/**
 * @param {unknown} condition A literal value, or an object of operators and nested fields.
 * @param {unknown} value `undefined` if the field does not exist.
 * @returns {boolean}
 */
function matchesCondition(condition, value) {
  if (!isJsonObject(condition)) return value !== undefined && isJsonEqual(condition, value);
  return Object.entries(condition).every(([key, operand]) => {
    if (key === '$exists') return (value !== undefined) === operand;
    if (key === '$not') return !matchesCondition(operand, value);
    if (!key.startsWith('$')) return value != null && matchesSelector({ [key]: operand }, value);
    if (!OPERATORS[key]) throw badRequest(`Invalid operator: ${key}`);
    return value !== undefined && OPERATORS[key](value, operand);
  });
}

/** @param {unknown} value */
function getJsonType(value) {
  if (value === null) return 'null';
  return Array.isArray(value) ? 'array' : typeof value;
}

/**
 * Compares JSON values by type, and values of the same type with JavaScript's `<`.
 *
 * @param {unknown} a
 * @param {unknown} b
 */
function compareJson(a, b) {
  const typeOrder = TYPE_ORDER.indexOf(getJsonType(a)) - TYPE_ORDER.indexOf(getJsonType(b));
  if (typeOrder !== 0) return typeOrder;
  if (a < b) return -1;
  return a > b ? 1 : 0;
}

/**
 * @param {unknown} a
 * @param {unknown} b
 */
function isJsonEqual(a, b) {
  return JSON.stringify(a) === JSON.stringify(b);
}
