// The list of the newest notes, which a live changes feed refreshes.

/** The delay from a change to the refresh, in ms. The changes within it share one query. */
const DEBOUNCE_MS = 50;

/** Characters of a note that its row shows. */
const PREVIEW_LENGTH = 60;

export class NoteList {
  #db;
  #query;
  #element = document.body.appendChild(document.createElement('ol'));
  #changeCount = 0;
  #onChange = () => {};
  /** @type {{ ids: string[], shownAt: number }[]} */
  #history = [];

  /**
   * @param {PouchDB.Database} db
   * @param {import('./queries.mjs').Query} query
   */
  constructor(db, query) {
    this.#db = db;
    this.#query = query;
  }

  /** Each content that the list has had since it was empty, with its `performance.now()`. */
  get history() {
    return [...this.#history];
  }

  /** Creates the index, and shows what is stored. */
  async open() {
    await this.#query.createIndex?.(this.#db);
    await this.#refresh();
  }

  /**
   * Refreshes the list after changes, one query at a time, until a query has covered all notes.
   *
   * @param {number} noteCount - Each note must change once.
   */
  async followChanges(noteCount) {
    const feed = this.#db.changes({ live: true, include_docs: true });
    feed.on('change', ({ doc }) => this.#countChange(doc));
    let coveredCount = 0;
    while (coveredCount < noteCount) {
      if (coveredCount === this.#changeCount) await this.#waitForChange();
      await new Promise((resolve) => setTimeout(resolve, DEBOUNCE_MS));
      coveredCount = this.#changeCount;
      await this.#refresh();
    }
    feed.cancel();
  }

  /** @param {any} doc */
  #countChange(doc) {
    if (doc.type !== 'note') return;
    this.#query.onChange?.(doc);
    this.#changeCount += 1;
    this.#onChange();
  }

  /** @returns {Promise<void>} */
  #waitForChange() {
    return new Promise((resolve) => {
      this.#onChange = resolve;
    });
  }

  async #refresh() {
    const notes = await this.#query.readNewest(this.#db);
    this.#element.replaceChildren(...notes.map(createRow));
    const ids = notes.map(({ _id }) => _id);
    const previousIds = this.#history.at(-1)?.ids ?? [];
    if (ids.join() !== previousIds.join()) this.#history.push({ ids, shownAt: performance.now() });
  }
}

/** @param {import('./queries.mjs').Note} note */
function createRow({ text }) {
  const row = document.createElement('li');
  row.textContent = text.slice(0, PREVIEW_LENGTH);
  return row;
}
