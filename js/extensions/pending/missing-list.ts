// The revisions that are recorded as missing on the server, by document.
//
// There may be very many, so a change must not copy them. As in a log-structured merge tree, it goes
// into a small table, which overrides older and larger ones. missing-pages.ts stores those.
import type { RevisionRef } from '../../protocol/types.ts';

export interface MissingRevision extends RevisionRef {
  /** The server has denied an upload of the revision. */
  isDenied?: boolean;
  /** The revision belongs to a design document, and the server has denied it. */
  isDeniedDesignDoc?: boolean;
}

export interface MissingRecord extends MissingRevision {
  /** The scopes in which the revision was found to be missing. */
  scopes: string[];
}

/** All records of each document. An empty list hides those in older tables. */
export type MissingTable = ReadonlyMap<string, readonly MissingRecord[]>;

/** A table that has a `_local` document of its own, which never changes. */
export interface MissingPage {
  id: number;
  table: MissingTable;
}

/** Is immutable. */
export class MissingList {
  /** The changes since the last page was written. */
  readonly recent: MissingTable;
  /** The oldest comes first. */
  readonly pages: readonly MissingPage[];
  /** The number of revisions. */
  readonly size: number;

  constructor(recent: MissingTable = new Map(), pages: readonly MissingPage[] = [], size = 0) {
    this.recent = recent;
    this.pages = pages;
    this.size = size;
  }

  recordsOf(id: string): readonly MissingRecord[] {
    const inPages = () =>
      this.pages.reduce<readonly MissingRecord[]>((older, { table }) => table.get(id) ?? older, []);
    return this.recent.get(id) ?? inPages();
  }

  find({ id, rev }: RevisionRef): MissingRecord | undefined {
    return this.recordsOf(id).find((record) => record.rev === rev);
  }

  /** Returns all records, with those of the most recently added documents last. */
  list(): MissingRecord[] {
    const tables = [...this.pages.map(({ table }) => table), this.recent];
    return recordsIn(mergeTables(tables));
  }

  /**
   * Replaces the record of each revision with the result of `change`, or removes it for `undefined`.
   * Returns this list if no record has changed.
   */
  update<Revision extends RevisionRef>(
    revisions: readonly Revision[],
    change: (revision: Revision, record: MissingRecord | undefined) => MissingRecord | undefined,
  ): MissingList {
    const changes = new Map<string, readonly MissingRecord[]>();
    let { size } = this;
    for (const revision of revisions) {
      const records = changes.get(revision.id) ?? this.recordsOf(revision.id);
      const before = records.find(({ rev }) => rev === revision.rev);
      const after = change(revision, before);
      if (JSON.stringify(after) === JSON.stringify(before)) continue;
      const updated = records.filter((record) => record !== before).concat(after ?? []);
      changes.set(revision.id, updated);
      size += updated.length - records.length;
    }
    if (changes.size === 0) return this;
    if (size === 0) return new MissingList();
    return new MissingList(mergeTables([this.recent, changes]), this.pages, size);
  }
}

/** Later tables override earlier ones. */
export function mergeTables(tables: MissingTable[]): MissingTable {
  const merged = new Map<string, readonly MissingRecord[]>();
  for (const table of tables) table.forEach((records, id) => merged.set(id, records));
  return merged;
}

export function recordsIn(table: MissingTable): MissingRecord[] {
  const all: MissingRecord[] = [];
  table.forEach((records) => all.push(...records));
  return all;
}
