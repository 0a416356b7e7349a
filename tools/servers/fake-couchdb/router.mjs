// Routes a request to its handler by method and path, and checks permissions. The simple server
// and database endpoints are implemented here, and the others in routes/.

import { requireMember, requireServerAdmin, requireWritable } from './auth.mjs';
import { documentFromJson } from './document.mjs';
import { badRequest, CouchError, databaseMissing, methodNotAllowed, notFound } from './errors.mjs';
import { handleAttachment } from './routes/attachments.mjs';
import { handleAllDocs, handleBulkDocs, handleBulkGet, handleRevsDiff } from './routes/bulk.mjs';
import { handleChanges } from './routes/changes.mjs';
import { handleDocument } from './routes/documents.mjs';
import { writeEditOrThrow } from './writes.mjs';

/** @import { Database } from './database.mjs' */
/** @import { FakeResponse, Request } from './http.mjs' */
/** @import { FakeCouchDB } from './index.mjs' */

/** @typedef {(db: Database, request: Request) => FakeResponse} Handler */

/** The features that CouchDB 3.5.2 lists in its response to `GET /`. */
const FEATURES = [
  'quickjs',
  'access-ready',
  'partitioned',
  'pluggable-storage-engines',
  'reshard',
  'scheduler',
];
const DATABASE_NAME_PATTERN = /^[a-z][a-z0-9_$()+/-]*$/;
const SYSTEM_DATABASES = ['_users', '_replicator', '_global_changes'];

/**
 * The handlers for `/{db}/{endpoint}`, by endpoint and method.
 *
 * @type {Record<string, Partial<Record<'GET' | 'POST' | 'PUT', Handler>>>}
 */
const DATABASE_ENDPOINTS = {
  _changes: { GET: handleChanges, POST: handleChanges },
  _bulk_get: { POST: handleBulkGet },
  _bulk_docs: {
    POST: (db, request) => {
      requireWritable(db);
      return handleBulkDocs(db, request);
    },
  },
  _revs_diff: { POST: handleRevsDiff },
  _all_docs: { GET: handleAllDocs, POST: handleAllDocs },
  _ensure_full_commit: {
    POST: (db) => ({
      status: 201,
      headers: {},
      body: { ok: true, instance_start_time: String(db.created) },
    }),
  },
  _compact: {
    POST: (db) => {
      db.compact();
      return { status: 202, headers: {}, body: { ok: true } };
    },
  },
  _security: {
    GET: (db) => okResponse(db.security),
    PUT: (db, request) => {
      requireServerAdmin(request.user);
      db.setSecurity(request.json());
      return okResponse({ ok: true });
    },
  },
  _revs_limit: {
    GET: (db) => okResponse(`${db.revsLimit}\n`),
    PUT: (db, request) => {
      db.setRevsLimit(request.json());
      return okResponse({ ok: true });
    },
  },
};

/**
 * Handles an authenticated request.
 *
 * @param {FakeCouchDB} couch
 * @param {Request} request
 * @param {Database | undefined} db The database that the path names, or a replica of it.
 * @returns {FakeResponse}
 * @throws {CouchError} For every error response.
 */
export function routeRequest(couch, request, db) {
  const [name, ...subpath] = request.segments;
  if (!name) return handleServerInfo(couch, request);
  if (name === '_session') return couch.auth.handleSession(request);
  if (name === '_up') {
    if (request.method !== 'GET') throw methodNotAllowed('GET,HEAD');
    return okResponse({ status: 'ok', seeds: {} });
  }
  if (name === '_all_dbs') {
    requireServerAdmin(request.user);
    return okResponse([...couch.databases.keys()].sort());
  }
  if (name === '_uuids') return okResponse({ uuids: [couch.uuid] });

  const isDatabaseRoot = subpath.length === 0 || (subpath.length === 1 && subpath[0] === '');
  if (isDatabaseRoot && request.method === 'PUT') return createDatabase(couch, request, name);
  if (isDatabaseRoot && request.method === 'DELETE') return deleteDatabase(couch, request, name);
  if (!db) throw databaseMissing();
  requireMember(db, request.user);
  return isDatabaseRoot ? handleDatabaseRoot(db, request) : routeInDatabase(db, request, subpath);
}

/**
 * Handles `GET /`.
 *
 * @param {FakeCouchDB} couch
 * @param {Request} request
 */
function handleServerInfo({ version, uuid }, request) {
  if (request.method !== 'GET') throw methodNotAllowed('GET,HEAD');
  return okResponse({
    couchdb: 'Welcome',
    version,
    git_sha: version.split('-')[1] ?? '',
    uuid,
    features: FEATURES,
    vendor: { name: 'The Apache Software Foundation' },
  });
}

/**
 * Handles `PUT /{db}`.
 *
 * @param {FakeCouchDB} couch
 * @param {Request} request
 * @param {string} name
 * @returns {FakeResponse}
 */
function createDatabase(couch, request, name) {
  requireServerAdmin(request.user);
  if (!DATABASE_NAME_PATTERN.test(name) && !SYSTEM_DATABASES.includes(name)) {
    throw new CouchError(
      400,
      'illegal_database_name',
      `Name: '${name}'. Only lowercase characters (a-z), digits (0-9), and any of the ` +
        'characters _, $, (, ), +, -, and / are allowed. Must begin with a letter.',
    );
  }
  if (couch.databases.has(name)) {
    throw new CouchError(
      412,
      'file_exists',
      'The database could not be created, the file already exists.',
    );
  }
  couch.db(name);
  const headers = { Location: `${request.origin}/${encodeURIComponent(name)}` };
  return { status: 201, headers, body: { ok: true } };
}

/**
 * Handles `DELETE /{db}`.
 *
 * @param {FakeCouchDB} couch
 * @param {Request} request
 * @param {string} name
 */
function deleteDatabase(couch, request, name) {
  requireServerAdmin(request.user);
  if ('rev' in request.query) {
    throw badRequest(
      'You tried to DELETE a database with a ?=rev parameter. ' +
        'Did you mean to DELETE a document instead?',
    );
  }
  const db = couch.databases.get(name);
  if (!db) throw databaseMissing();
  couch.databases.delete(name);
  db.destroy();
  return okResponse({ ok: true });
}

/**
 * Handles `GET /{db}`, which returns the database's info, and `POST /{db}`, which writes a
 * document.
 *
 * @type {Handler}
 */
function handleDatabaseRoot(db, request) {
  if (request.method === 'GET') return okResponse(db.info());
  if (request.method !== 'POST') throw methodNotAllowed('DELETE,GET,HEAD,POST');
  requireWritable(db);
  const doc = documentFromJson(request.jsonObject(), { maxBytes: db.limits.maxDocumentSize });
  const result = writeEditOrThrow(db, doc, request.user);
  return {
    status: 201,
    headers: { Location: `${request.origin}/${db.name}/${encodeURIComponent(result.id)}` },
    body: result,
  };
}

/**
 * Routes a request to a database endpoint, a document or an attachment.
 *
 * @param {Database} db
 * @param {Request} request
 * @param {string[]} subpath The path segments after the database name.
 * @returns {FakeResponse}
 */
function routeInDatabase(db, request, subpath) {
  const [segment] = subpath;
  if (Object.keys(DATABASE_ENDPOINTS).includes(segment)) {
    const handlers = DATABASE_ENDPOINTS[segment];
    const handler = handlers[request.method];
    if (handler) return handler(db, request);
    const allowedMethods = Object.keys(handlers);
    if (segment === '_changes') allowedMethods.push('HEAD');
    throw methodNotAllowed(allowedMethods.join(','));
  }

  // CouchDB redirects `_design%2Fname` to `_design/name`.
  if (request.method === 'GET' && segment.startsWith('_design/')) {
    const [, urlPrefix, urlSuffix] = /^(.*?)_design%2F(.*)$/i.exec(request.url) ?? [];
    const headers = { Location: `${request.origin}${urlPrefix}_design/${urlSuffix}` };
    return { status: 301, headers, body: '' };
  }

  if (request.method !== 'GET') requireWritable(db);
  if (segment === '_local' && subpath.length === 1) throw badRequest('Invalid _local document id.');
  // The slash after `_design` or `_local` need not be escaped, so such an ID can span two segments.
  const hasTwoSegmentId = (segment === '_design' || segment === '_local') && subpath.length > 1;
  const idSegmentCount = hasTwoSegmentId ? 2 : 1;
  const id = subpath.slice(0, idSegmentCount).join('/');
  const attachmentName = subpath.slice(idSegmentCount).join('/');
  if (attachmentName === '') return handleDocument(db, request, id);
  if (id.startsWith('_local/')) throw badRequest('_local documents do not accept attachments.');
  if (id.startsWith('_') && !id.startsWith('_design/')) throw notFound('missing');
  return handleAttachment(db, request, id, attachmentName);
}

/**
 * @param {FakeResponse['body']} body
 * @returns {FakeResponse}
 */
function okResponse(body) {
  return { status: 200, headers: {}, body };
}
