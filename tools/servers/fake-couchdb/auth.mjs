// Authentication (Basic credentials and `_session` cookies) and authorization (a database's
// `_security` object) for the fake server.

import { randomBytes } from 'node:crypto';
import { ADMIN } from './database.mjs';
import { badRequest, forbidden, methodNotAllowed, unauthorized } from './errors.mjs';
import { isDatabaseAdmin, isInSecurityGroup } from './validate.mjs';

/** @import { Database, UserContext } from './database.mjs' */
/** @import { FakeResponse, Request } from './http.mjs' */

/**
 * Accounts by user name. A string is shorthand for a password. With that shorthand, the user named
 * `admin` is a server admin and other users have no roles.
 *
 * @typedef {Record<string, string | { password: string, roles?: string[] }>} Users
 */

/** The default of CouchDB's `[chttpd_auth] timeout`. */
const SESSION_TIMEOUT_SECONDS = 600;
const COOKIE_NAME = 'AuthSession';
const COOKIE_PATTERN = new RegExp(`(?:^|;\\s*)${COOKIE_NAME}=([^;\\s]+)`);

/** The accounts and sessions of one server. */
export class Auth {
  /**
   * Sessions by cookie value.
   *
   * @type {Map<string, { name: string, expiresAt: number }>}
   */
  sessions = new Map();

  /** @param {Users | null} users If `null`, every request has admin rights. */
  constructor(users) {
    this.users = users;
  }

  /** Invalidates all session cookies, as a server restart or the session timeout would. */
  expireSessions() {
    this.sessions.clear();
  }

  /**
   * Returns the user who sent a request. A request with an unknown or expired cookie is anonymous.
   *
   * @param {import('node:http').IncomingHttpHeaders} headers
   * @returns {UserContext}
   * @throws 401 if the request has incorrect Basic credentials.
   */
  authenticate({ authorization, cookie }) {
    if (!this.users) return ADMIN;
    const encodedCredentials = /^Basic\s+(\S+)$/i.exec(authorization ?? '')?.[1];
    if (encodedCredentials) {
      const credentials = Buffer.from(encodedCredentials, 'base64').toString();
      const [, name, password] = /^([^:]*):(.*)$/s.exec(credentials) ?? [];
      return this.#verifyPassword(name, password);
    }
    const token = COOKIE_PATTERN.exec(cookie ?? '')?.[1];
    const session = token && this.sessions.get(token);
    if (session && session.expiresAt > Date.now()) return this.#getUserContext(session.name);
    return { name: null, roles: [] };
  }

  /**
   * Handles `/_session`.
   *
   * @param {Request} request
   * @returns {FakeResponse}
   */
  handleSession(request) {
    if (request.method === 'POST') return this.#logIn(request);
    if (request.method === 'DELETE') {
      return {
        status: 200,
        headers: { 'Set-Cookie': `${COOKIE_NAME}=; Version=1; Path=/; HttpOnly` },
        body: { ok: true },
      };
    }
    if (request.method !== 'GET') throw methodNotAllowed('GET,HEAD,POST,DELETE');
    const { name, roles } = request.user;
    const info = { authentication_handlers: ['cookie', 'default'] };
    if (name) info.authenticated = request.headers.authorization ? 'default' : 'cookie';
    return { status: 200, headers: {}, body: { ok: true, userCtx: { name, roles }, info } };
  }

  /**
   * @param {Request} request
   * @returns {FakeResponse}
   */
  #logIn(request) {
    const isForm = request.headers['content-type']?.startsWith('application/x-www-form-urlencoded');
    const fields = isForm
      ? Object.fromEntries(new URLSearchParams(request.bytes().toString()))
      : request.json();
    const name = fields.username ?? fields.name;
    if (name === undefined) throw badRequest('request body must contain a username');
    const { roles } = this.#verifyPassword(name, fields.password ?? '');

    const token = randomBytes(32).toString('base64url');
    const expiresAt = Date.now() + SESSION_TIMEOUT_SECONDS * 1000;
    this.sessions.set(token, { name, expiresAt });
    // CouchDB writes the date with dashes, as in `01-Jan-2026`.
    const expiryDate = new Date(expiresAt).toUTCString().replace(/ (\w{3}) (\d{4}) /, '-$1-$2 ');
    const cookie =
      `${COOKIE_NAME}=${token}; Version=1; Expires=${expiryDate}; ` +
      `Max-Age=${SESSION_TIMEOUT_SECONDS}; Path=/; HttpOnly`;
    return { status: 200, headers: { 'Set-Cookie': cookie }, body: { ok: true, name, roles } };
  }

  /**
   * @param {string} name
   * @param {string} password
   * @returns {UserContext}
   * @throws 401 if the user does not exist or the password is incorrect.
   */
  #verifyPassword(name, password) {
    const account = this.users?.[name];
    const expectedPassword = typeof account === 'string' ? account : account?.password;
    if (account === undefined || password !== expectedPassword) {
      throw unauthorized('Name or password is incorrect.');
    }
    return this.#getUserContext(name);
  }

  /**
   * @param {string} name
   * @returns {UserContext}
   */
  #getUserContext(name) {
    const account = this.users?.[name];
    if (typeof account === 'string') return { name, roles: name === 'admin' ? ['_admin'] : [] };
    return { name, roles: account?.roles ?? [] };
  }
}

/**
 * Throws 401 unless the user is a server admin.
 *
 * @param {UserContext} user
 */
export function requireServerAdmin(user) {
  if (!user.roles.includes('_admin')) throw unauthorized('You are not a server admin.');
}

/**
 * Throws unless the user may access the database: 401 for an anonymous user, otherwise 403. A
 * database without members is public.
 *
 * @param {Database} db
 * @param {UserContext} user
 */
export function requireMember(db, user) {
  const { members } = db.security;
  const isPublic = !members?.names?.length && !members?.roles?.length;
  if (isPublic || isDatabaseAdmin(db, user) || isInSecurityGroup(members, user)) return;
  if (user.name === null) throw unauthorized('You are not authorized to access this db.');
  throw forbidden('You are not allowed to access this db.');
}

/**
 * Throws 403 if the test has made the database read-only.
 *
 * @param {Database} db
 */
export function requireWritable(db) {
  if (db.readOnly) throw forbidden('_writer access is required for this request');
}
