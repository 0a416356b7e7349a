// The revision tree of one document: merges revision histories, finds the leaves and the winner,
// and removes old ancestors (stemming).

import { compareRevIds, compareRevs } from './revs.mjs';

/**
 * The stored content of a revision.
 *
 * @typedef {object} RevContent
 * @property {boolean} deleted
 * @property {Record<string, any>} body
 * @property {import('./attachments.mjs').Attachment[]} atts
 */

/**
 * @typedef {object} RevNode
 * @property {string} rev The full revision string, such as `3-cafe`.
 * @property {number} pos The generation, such as 3.
 * @property {string} id The revision ID, such as `cafe`.
 * @property {RevNode | null} parent `null` for a root.
 * @property {RevNode[] | null} children `null` for a leaf.
 * @property {RevContent | undefined} content `undefined` if the body was never received, or was
 *   removed by compaction. CouchDB reports such a revision as `missing`.
 */

/**
 * A revision and its ancestors, in the format of `_revisions`.
 *
 * @typedef {object} RevPath
 * @property {number} start The generation of the newest revision.
 * @property {string[]} ids Revision IDs, newest first.
 */

/** The revisions of one document. There can be several roots. */
export class RevTree {
  /** @type {Map<string, RevNode>} */
  #nodes = new Map();
  /** @type {RevNode[] | null} */
  #cachedRankedLeaves = null;

  /** The number of revisions. */
  get size() {
    return this.#nodes.size;
  }

  /**
   * Returns the node of a revision, or `undefined` if it is not in the tree.
   *
   * @param {string} rev
   */
  get(rev) {
    return this.#nodes.get(rev);
  }

  /** Returns all nodes, in no particular order. */
  nodes() {
    return [...this.#nodes.values()];
  }

  /**
   * Merges a path into the tree. If the path passes through a root, its older revisions become
   * that root's ancestors, which can reconnect a stemmed branch.
   *
   * @param {RevPath} path
   * @param {RevContent} content The content of the path's newest revision. It does not replace
   *   content that is already stored.
   * @returns {boolean} Whether the tree changed.
   */
  merge({ start, ids }, content) {
    this.#cachedRankedLeaves = null;
    let hasChanged = false;
    /** @type {RevNode | null} */
    let unlinkedChild = null;
    for (const [index, id] of ids.entries()) {
      const pos = start - index;
      const rev = `${pos}-${id}`;
      let node = this.#nodes.get(rev);
      if (!node) {
        node = { rev, pos, id, parent: null, children: null, content: undefined };
        this.#nodes.set(rev, node);
        hasChanged = true;
      }
      if (index === 0 && !node.content) {
        node.content = content;
        hasChanged = true;
      }
      if (unlinkedChild) {
        unlinkedChild.parent = node;
        node.children ??= [];
        node.children.push(unlinkedChild);
        node.children.sort((a, b) => compareRevIds(a.id, b.id));
        hasChanged = true;
      }
      // Continue even if the node is already linked, because the path may extend past the root.
      unlinkedChild = node.parent ? null : node;
    }
    return hasChanged;
  }

  /** Returns all leaves in CouchDB's traversal order, which is the order of `open_revs=all`. */
  leaves() {
    const roots = this.nodes().filter((node) => node.parent === null);
    return roots.sort(compareRevs).reverse().flatMap(collectLeaves);
  }

  /** Returns all leaves with the winner first, which is the order of `style=all_docs`. */
  rankedLeaves() {
    this.#cachedRankedLeaves ??= this.leaves().sort(compareLeafRanks);
    return this.#cachedRankedLeaves;
  }

  /** Returns the winning leaf, or `undefined` if the tree is empty. */
  winner() {
    return this.rankedLeaves()[0];
  }

  /**
   * Returns the revision strings of the losing leaves, in order of rank.
   *
   * @param {{ deleted: boolean }} filter Selects either the deleted or the undeleted leaves.
   */
  conflictRevs({ deleted }) {
    return this.rankedLeaves()
      .slice(1)
      .filter((leaf) => leaf.content?.deleted === deleted)
      .map((leaf) => leaf.rev);
  }

  /**
   * Returns the leaves that descend from a revision, or the revision itself if it is a leaf.
   *
   * @param {string} rev
   */
  leavesFrom(rev) {
    const node = this.#nodes.get(rev);
    return node ? collectLeaves(node) : [];
  }

  /**
   * Removes every revision that is not among the newest `revsLimit` revisions of some branch.
   *
   * @param {number} revsLimit
   */
  stem(revsLimit) {
    if (this.#nodes.size <= revsLimit) return;
    const keptNodes = new Set(this.leaves().flatMap((leaf) => [...walkToRoot(leaf, revsLimit)]));
    for (const [rev, node] of this.#nodes) {
      if (!keptNodes.has(node)) {
        this.#nodes.delete(rev);
        continue;
      }
      if (node.parent && !keptNodes.has(node.parent)) node.parent = null;
      if (node.children) node.children = node.children.filter((child) => keptNodes.has(child));
    }
    this.#cachedRankedLeaves = null;
  }

  /** Discards the content of all non-leaf revisions. */
  compact() {
    for (const node of this.#nodes.values()) {
      if (node.children) node.content = undefined;
    }
  }
}

/**
 * @param {RevNode} subtreeRoot
 * @returns {RevNode[]}
 */
function collectLeaves(subtreeRoot) {
  // Recurse only at branch points, so that a long history cannot overflow the stack.
  let node = subtreeRoot;
  while (node.children?.length === 1) node = node.children[0];
  return node.children ? node.children.flatMap(collectLeaves) : [node];
}

/**
 * Sorts undeleted leaves before deleted ones, and then higher revisions first.
 *
 * @param {RevNode} a
 * @param {RevNode} b
 */
function compareLeafRanks(a, b) {
  const isADeleted = a.content?.deleted ?? false;
  const isBDeleted = b.content?.deleted ?? false;
  if (isADeleted !== isBDeleted) return isADeleted ? 1 : -1;
  return -compareRevs(a, b);
}

/**
 * Yields a node and then its ancestors, newest first.
 *
 * @param {RevNode} startNode
 * @param {number} [maxCount] The maximum number of nodes to yield.
 * @returns {Generator<RevNode>}
 */
export function* walkToRoot(startNode, maxCount = Infinity) {
  let node = startNode;
  for (let count = 0; node && count < maxCount; count += 1) {
    yield node;
    node = node.parent;
  }
}

/**
 * Returns the history of a revision.
 *
 * @param {RevNode} node
 * @param {number} [maxLength]
 * @returns {RevPath}
 */
export function getRevPath(node, maxLength) {
  return { start: node.pos, ids: Array.from(walkToRoot(node, maxLength), ({ id }) => id) };
}

/**
 * Returns the revision string of a path's newest revision.
 *
 * @param {RevPath} path
 */
export function getNewestRev({ start, ids }) {
  return `${start}-${ids[0]}`;
}

/**
 * Returns the revision strings of a path without its newest revision, newest first.
 *
 * @param {RevPath} path
 */
export function getAncestorRevs({ start, ids }) {
  return ids.slice(1).map((id, index) => `${start - index - 1}-${id}`);
}

/**
 * Compares paths in the order in which CouchDB merges the paths of one request: revision by
 * revision, starting with the oldest. If one path is a prefix of the other, the longer path comes
 * first.
 *
 * @param {RevPath} a
 * @param {RevPath} b
 */
export function compareRevPaths(a, b) {
  const oldestGenerationOrder = a.start - a.ids.length - (b.start - b.ids.length);
  if (oldestGenerationOrder !== 0) return oldestGenerationOrder;
  const idsOfA = a.ids.toReversed();
  const idsOfB = b.ids.toReversed();
  for (let index = 0; index < idsOfA.length && index < idsOfB.length; index += 1) {
    const order = compareRevIds(idsOfA[index], idsOfB[index]);
    if (order !== 0) return order;
  }
  return idsOfB.length - idsOfA.length;
}
