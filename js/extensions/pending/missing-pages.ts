// Stores the list of missing revisions. The records document is read and written for every save, so
// it only has the latest changes of the list, and names the pages with the others.
//
// Its field `missing` is an array of records, or with pages a `PagedList`. A release that knows no
// pages takes the latter for corrupt, so it lists too many documents as pending, and never too few.
//
// A page has a random ID, and is written before the records document names it. So the list changes
// atomically with the watermarks, even if writers overlap, and a page only has to be read once.
import type { LocalDatabase } from '../../databases/local/local-database.ts';
import { readLocalDoc, removeLocalDoc, upsertLocalDoc } from '../../databases/local/plugin-docs.ts';
import { getNumber, getProperty, isArrayOf, isNumber, isString } from '../../util/guards.ts';
import {
  mergeTables,
  MissingList,
  type MissingPage,
  type MissingRecord,
  type MissingTable,
  recordsIn,
} from './missing-list.ts';
import { createRandomId, isRevisionRef } from './records.ts';
import type { StoreCache } from './store-cache.ts';

/** The changes of more documents than this, about 2 kB, move to a page. */
const MAX_RECENT_DOCS = 20;

/** A page is at least this many times as large as the next one, so there are only a few. */
const PAGE_SIZE_RATIO = 2;

interface StoredTable {
  records: MissingRecord[];
  /** The documents whose records in older pages no longer count. */
  removedIds: string[];
}

interface PagedList extends StoredTable {
  pageIds: number[];
  size: number;
}

export class MissingPages {
  readonly #local: LocalDatabase;
  readonly #recordsDocId: string;
  readonly #cache: StoreCache;

  constructor(local: LocalDatabase, recordsDocId: string, cache: StoreCache) {
    this.#local = local;
    this.#recordsDocId = recordsDocId;
    this.#cache = cache;
  }

  /**
   * @param stored - The field `missing` of the records document.
   * @returns `undefined` if that is corrupt, or one of its pages is corrupt or was deleted.
   */
  async load(stored: unknown): Promise<MissingList | undefined> {
    const isPlain = isArrayOf(stored, isMissingRecord);
    const list = isPlain
      ? { records: stored, removedIds: [], pageIds: [], size: stored.length }
      : stored;
    const recent = parseTable(list);
    const pageIds = getProperty(list, 'pageIds');
    const size = getNumber(list, 'size');
    if (!recent || !isArrayOf(pageIds, isNumber) || size === undefined) return undefined;

    const pages: MissingPage[] = [];
    for (const id of pageIds) {
      const table =
        this.#cache.pages.find((page) => page.id === id)?.table ??
        parseTable(await readLocalDoc(this.#local, this.#docIdOf(id)));
      if (!table) return undefined;
      pages.push({ id, table });
    }
    this.#cache.pages = pages;
    return new MissingList(recent, pages, size);
  }

  /** Moves the recent changes to a new page if they are too many. Otherwise returns `list`. */
  async flush(list: MissingList): Promise<MissingList> {
    if (list.recent.size <= MAX_RECENT_DOCS) return list;
    const olderPages = [...list.pages];
    let table = list.recent;
    for (const page of [...list.pages].reverse()) {
      if (page.table.size >= table.size * PAGE_SIZE_RATIO) break;
      table = mergeTables([page.table, table]);
      olderPages.pop();
    }
    // The oldest page has nothing to hide.
    if (olderPages.length === 0) table = toTable(recordsIn(table), []);
    const page = { id: createRandomId(), table };
    await upsertLocalDoc(this.#local, this.#docIdOf(page.id), () => serializeTable(table));
    this.#cache.pages = [...this.#cache.pages, page];
    return new MissingList(new Map(), [...olderPages, page], list.size);
  }

  async delete(pages: readonly MissingPage[]): Promise<void> {
    for (const { id } of pages) await removeLocalDoc(this.#local, this.#docIdOf(id));
  }

  #docIdOf(pageId: number): string {
    return `${this.#recordsDocId}/missing-${pageId}`;
  }
}

/** Returns the field `missing` of the records document. */
export function serializeList({ recent, pages, size }: MissingList): MissingRecord[] | PagedList {
  if (pages.length === 0) return recordsIn(recent);
  return { ...serializeTable(recent), pageIds: pages.map(({ id }) => id), size };
}

function serializeTable(table: MissingTable): StoredTable {
  const removedIds = Array.from(table.keys()).filter((id) => table.get(id)?.length === 0);
  return { records: recordsIn(table), removedIds };
}

function parseTable(stored: unknown): MissingTable | undefined {
  const records = getProperty(stored, 'records');
  const removedIds = getProperty(stored, 'removedIds');
  const isValid = isArrayOf(records, isMissingRecord) && isArrayOf(removedIds, isString);
  return isValid ? toTable(records, removedIds) : undefined;
}

function toTable(records: MissingRecord[], removedIds: string[]): MissingTable {
  const table = new Map<string, MissingRecord[]>(removedIds.map((id) => [id, []]));
  for (const record of records) table.set(record.id, [...(table.get(record.id) ?? []), record]);
  return table;
}

function isMissingRecord(value: unknown): value is MissingRecord {
  return isRevisionRef(value) && isArrayOf(getProperty(value, 'scopes'), isString);
}
