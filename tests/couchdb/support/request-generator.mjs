// Generates reproducible random requests to one database, for comparing the fake CouchDB with a
// real one. IDs and revisions come from small sets, so that the requests often affect each other.

/**
 * @typedef {object} GeneratedRequest
 * @property {string} method
 * @property {string} path
 * @property {unknown} [body] Sent as JSON.
 * @property {Record<string, string>} [headers]
 */

/** The highest generation of a replicated revision. */
const MAX_GENERATION = 7;
/** The number of possible replicated revisions in each generation. */
const REVISIONS_PER_GENERATION = 3;

/** A seeded pseudorandom number generator that uses the Mulberry32 algorithm. */
export class SeededRandom {
  #state;

  /** @param {number} seed */
  constructor(seed) {
    this.#state = seed >>> 0;
  }

  /**
   * Returns an integer from 0 up to, but not including, `limit`.
   * @param {number} limit
   */
  integerBelow(limit) {
    return Math.floor(this.#nextFraction() * limit);
  }

  /**
   * Returns one of `items`.
   * @template T
   * @param {T[]} items
   */
  pick(items) {
    return items[this.integerBelow(items.length)];
  }

  /**
   * Returns `true` with the given probability.
   * @param {number} probability
   */
  chance(probability) {
    return this.#nextFraction() < probability;
  }

  #nextFraction() {
    this.#state = (this.#state + 0x6d2b79f5) >>> 0;
    let bits = Math.imul(this.#state ^ (this.#state >>> 15), 1 | this.#state);
    bits = (bits + Math.imul(bits ^ (bits >>> 7), 61 | bits)) ^ bits;
    return ((bits ^ (bits >>> 14)) >>> 0) / 2 ** 32;
  }
}

/**
 * Returns the URL path of a document.
 * @param {string} dbName
 * @param {string} id
 */
export function getDocPath(dbName, id) {
  return `/${dbName}/${encodeURIComponent(id).replace('_design%2F', '_design/')}`;
}

/**
 * Returns the hash of a replicated revision.
 * @param {number} generation
 * @param {number} index Which of the generation's revisions, counted from 0.
 */
function getRevisionHash(generation, index) {
  return `${generation.toString(16)}${'abc'[index]}`.padStart(32, '0');
}

/**
 * Returns the index of a revision's parent in the previous generation. The formula is arbitrary,
 * but gives each revision a fixed parent, so that histories overlap, extend and stem each other.
 * @param {number} generation
 * @param {number} index
 */
function getParentIndex(generation, index) {
  return (generation * 7 + index * (generation % 3)) % REVISIONS_PER_GENERATION;
}

/**
 * Builds an inline attachment.
 * @param {string} contentType
 * @param {string} text
 */
function makeAttachment(contentType, text) {
  return { content_type: contentType, data: Buffer.from(text).toString('base64') };
}

/** Generates a sequence of reads and writes for one database. */
export class RequestGenerator {
  #random;
  #dbName;
  #docIds;
  #requestBuilders;
  /** @type {Map<string, string>} */
  #leafRevs = new Map();

  /**
   * @param {SeededRandom} random
   * @param {object} options
   * @param {string} options.dbName
   * @param {string[]} options.docIds The documents that requests may refer to.
   * @param {boolean} options.allowReplicatedWrites Whether to write with `new_edits: false`.
   */
  constructor(random, { dbName, docIds, allowReplicatedWrites }) {
    this.#random = random;
    this.#dbName = dbName;
    this.#docIds = docIds;

    const reads = [
      this.#getWinner,
      this.#getRevision,
      this.#getOpenRevs,
      this.#revsDiff,
      this.#bulkGet,
      this.#getChanges,
      this.#getAttachment,
    ];
    if (allowReplicatedWrites) {
      this.#requestBuilders = [
        this.#postReplicatedDoc,
        this.#postReplicatedBatch,
        this.#postEdit,
        this.#putEdit,
        this.#putReplicatedDoc,
        this.#deleteDoc,
        ...reads,
        // Repeated to make them more likely.
        this.#postReplicatedDoc,
        this.#postReplicatedDoc,
        this.#postReplicatedBatch,
      ];
    } else {
      this.#requestBuilders = [this.#postEdit, this.#putEdit, this.#deleteDoc, ...reads];
    }
  }

  /**
   * Generates the next request.
   * @returns {GeneratedRequest}
   */
  nextRequest() {
    const id = this.#random.pick(this.#docIds);
    const buildRequest = this.#random.pick(this.#requestBuilders);
    return buildRequest.call(this, id);
  }

  /**
   * Picks a current leaf of each document, as the revision that later edits are based on.
   * @param {import('../../../tools/servers/fake-couchdb/database.mjs').Database} database
   */
  pickLeaves(database) {
    for (const id of this.#docIds) {
      const leaves = database.leaves(id);
      if (leaves.length > 0) this.#leafRevs.set(id, this.#random.pick(leaves).rev);
    }
  }

  // Request builders. Each is called with a random document ID.

  #postReplicatedDoc(id) {
    return this.#post('_bulk_docs', { new_edits: false, docs: [this.#makeReplicatedDoc(id)] });
  }

  #postReplicatedBatch() {
    const docs = [];
    for (const id of this.#docIds) {
      if (this.#random.chance(0.5)) {
        docs.push(this.#makeReplicatedDoc(id), this.#makeReplicatedDoc(id));
      }
    }
    return this.#post('_bulk_docs', { new_edits: false, docs });
  }

  #postEdit(id) {
    return this.#post('_bulk_docs', { docs: [this.#makeEdit(id)] });
  }

  #putEdit(id) {
    const query = this.#random.chance(0.5) ? this.#getLeafQuery(id) : '';
    const body = { edited: this.#random.integerBelow(9) };
    return { ...this.#docRequest('PUT', id, query), body };
  }

  #putReplicatedDoc(id) {
    const body = this.#makeReplicatedDoc(id);
    return { ...this.#docRequest('PUT', id, '?new_edits=false'), body };
  }

  #deleteDoc(id) {
    return this.#docRequest('DELETE', id, this.#getLeafQuery(id));
  }

  #getWinner(id) {
    return this.#docRequest('GET', id, '?conflicts=true&deleted_conflicts=true&revs=true');
  }

  #getRevision(id) {
    return this.#docRequest('GET', id, `?rev=${this.#makeRev()}&revs=true`);
  }

  #getOpenRevs(id) {
    const openRevs = encodeURIComponent(JSON.stringify([this.#makeRev()]));
    const extraQuery = this.#random.pick(['', '&latest=true']);
    return this.#docRequest('GET', id, `?open_revs=${openRevs}&revs=true${extraQuery}`);
  }

  #revsDiff() {
    const entries = this.#docIds.map((id) => [id, [this.#makeRev(), this.#makeRev()]]);
    return this.#post('_revs_diff', Object.fromEntries(entries));
  }

  #bulkGet() {
    const extraQuery = this.#random.pick(['', '&latest=true', '&attachments=true']);
    const docs = this.#docIds.map((id) => ({
      id,
      ...(this.#random.chance(0.7) ? { rev: this.#makeRev() } : {}),
      ...(this.#random.chance(0.3) ? { atts_since: [this.#makeRev()] } : {}),
    }));
    const headers = this.#random.chance(0.4) ? { accept: 'multipart/mixed' } : {};
    return { ...this.#post(`_bulk_get?revs=true${extraQuery}`, { docs }), headers };
  }

  #getChanges() {
    const style = this.#random.pick(['all_docs', 'main_only']);
    const includeDocs = this.#random.chance(0.5);
    const query = `style=${style}&include_docs=${includeDocs}&conflicts=true`;
    return { method: 'GET', path: `/${this.#dbName}/_changes?${query}` };
  }

  #getAttachment(id) {
    return this.#docRequest('GET', id, '/x.txt');
  }

  // Parts of requests.

  #post(endpoint, body) {
    return { method: 'POST', path: `/${this.#dbName}/${endpoint}`, body };
  }

  #docRequest(method, id, pathSuffix) {
    return { method, path: getDocPath(this.#dbName, id) + pathSuffix };
  }

  #getLeafQuery(id) {
    return this.#leafRevs.has(id) ? `?rev=${this.#leafRevs.get(id)}` : '';
  }

  /** Returns the ID of a replicated revision, which may or may not have been written. */
  #makeRev() {
    const generation = 1 + this.#random.integerBelow(MAX_GENERATION);
    const index = this.#random.integerBelow(REVISIONS_PER_GENERATION);
    return `${generation}-${getRevisionHash(generation, index)}`;
  }

  /** Returns a value for `_revisions`, which may end before the first generation. */
  #makeHistory() {
    const start = 1 + this.#random.integerBelow(MAX_GENERATION);
    let index = this.#random.integerBelow(REVISIONS_PER_GENERATION);
    const length = 1 + this.#random.integerBelow(start);
    const ids = [];
    for (let generation = start; ids.length < length; generation -= 1) {
      ids.push(getRevisionHash(generation, index));
      index = getParentIndex(generation, index);
    }
    return { start, ids };
  }

  /** Returns a document to write with `new_edits: false`. */
  #makeReplicatedDoc(id) {
    const history = this.#makeHistory();
    // The content is derived from the hash, so that a revision never has two different bodies.
    const variant = parseInt(history.ids[0], 16) % 11;
    const attachments = {
      'x.txt': makeAttachment('text/plain', `text ${variant}`),
      'y.bin': { ...makeAttachment('image/png', `image ${variant}`), revpos: history.start },
    };
    return {
      _id: id,
      _rev: `${history.start}-${history.ids[0]}`,
      _revisions: history,
      variant,
      ...(variant % 4 === 0 ? { _deleted: true } : {}),
      ...(variant % 3 === 0 ? { _attachments: attachments } : {}),
    };
  }

  /**
   * Returns a normal edit, which conflicts if it lacks a required `_rev`. An edit without `_rev`
   * has no attachments: if a deleted document is recreated with attachments, CouchDB computes the
   * revision ID in an undocumented way.
   */
  #makeEdit(id) {
    const rev = this.#random.chance(0.7) ? this.#leafRevs.get(id) : undefined;
    return {
      _id: id,
      // Values of every JSON type, because they affect the revision hash.
      integer: this.#random.integerBelow(100),
      float: 0.5,
      list: [1, 2, 300, 'é', null, { nested: true }],
      ...(rev ? { _rev: rev } : {}),
      ...(this.#random.chance(0.3) ? { _deleted: true } : {}),
      ...(rev && this.#random.chance(0.4) ? { _attachments: this.#makeAttachments() } : {}),
    };
  }

  /** Returns a value for `_attachments` with up to two entries. */
  #makeAttachments() {
    const names = ['x.txt', 'y.bin'].filter(() => this.#random.chance(0.5));
    const attachments = {};
    for (const name of names) {
      const contentType = name === 'x.txt' ? 'text/plain' : 'image/png';
      attachments[name] = {
        ...makeAttachment(contentType, `${name} ${this.#random.integerBelow(3)}`),
        ...(this.#random.chance(0.5) ? { revpos: 1 + this.#random.integerBelow(4) } : {}),
      };
    }
    return attachments;
  }
}
