// The keys that were found so far, as rows of a tree by prefix.

import type { Bytes } from "../../text/bytes";

const SEPARATOR = ":";
const DEPTH_MAX = 8;
export const CHILDREN_STEP = 100;

export type TreeRow = { depth: number } & (
  | { kind: "key"; path: Bytes; name: Bytes }
  | { kind: "folder"; path: Bytes; name: Bytes; keys: number; isOpen: boolean }
  | { kind: "more"; path: Bytes; hidden: number }
);

/** Numbers in names count by their value, so that `a:9` comes before `a:10`. */
export const byName = new Intl.Collator("en", { numeric: true }).compare;

/** `shown` has the number of children to show of each folder that is not in its first state. */
export function rowsOf(
  sortedKeys: Bytes[],
  shown: Map<Bytes, number>,
  prefix = "",
  depth = 0,
): TreeRow[] {
  const folders = new Map<Bytes, Bytes[]>();
  const leaves: Bytes[] = [];
  for (const key of sortedKeys) {
    const end = depth < DEPTH_MAX ? key.indexOf(SEPARATOR, prefix.length) : -1;
    const path = key.slice(0, end + 1);
    if (end < 0 || end + 1 === key.length) leaves.push(key);
    else if (folders.has(path)) folders.get(path)!.push(key);
    else folders.set(path, [key]);
  }
  const count = folders.size + leaves.length;
  const limit = shown.get(prefix) ?? CHILDREN_STEP;
  const rows: TreeRow[] = [];
  for (const [path, keys] of [...folders].slice(0, limit)) {
    const isOpen = (shown.get(path) ?? Number(count === 1)) > 0;
    rows.push({
      kind: "folder",
      depth,
      path,
      name: path.slice(prefix.length),
      keys: keys.length,
      isOpen,
    });
    if (isOpen) rows.push(...rowsOf(keys, shown, path, depth + 1));
  }
  for (const path of leaves.slice(0, Math.max(0, limit - folders.size))) {
    rows.push({ kind: "key", depth, path, name: path.slice(prefix.length) });
  }
  if (count > limit) rows.push({ kind: "more", depth, path: prefix, hidden: count - limit });
  return rows;
}

/** The folders that lead to a key. */
export function foldersOf(key: Bytes): Bytes[] {
  const segments = key.split(SEPARATOR).slice(0, -1).slice(0, DEPTH_MAX);
  return segments.map((_, at) => segments.slice(0, at + 1).join(SEPARATOR) + SEPARATOR);
}
