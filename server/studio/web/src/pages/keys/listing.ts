// The keys that match a filter, a page at a time.

import { useEffect, useRef, useState } from "preact/hooks";
import { Figures } from "../../server/info";
import { asBytes } from "../../server/resp";
import { scan } from "../../server/scanning";
import type { Bytes } from "../../text/bytes";
import { literalOf, patternOf } from "../../text/filters";
import { type Load, useLoad, useServer } from "../../ui/loading";
import { byName } from "./tree";

const PAGE_KEYS = 1000;
const SLOTS = 16_384;

export interface Listing {
  keys: Bytes[];
  next: Bytes | null;
  /** The scan may have passed over slots that had no working primary. */
  hasGaps: boolean;
}

/** `reload` adds the next page. A new `revision` starts again. */
export function useListing(filter: Bytes, type: Bytes, revision: number): Load<Listing> {
  const { client, isCluster } = useServer();
  const found = useRef(new Map<string, Listing>());
  const inputs = [filter, type, revision];
  const loadMore = async (signal: AbortSignal): Promise<Listing> => {
    const subject = JSON.stringify(inputs);
    const earlier = found.current.get(subject) ?? {
      keys: await exactMatch(),
      next: "0",
      hasGaps: false,
    };
    const { keys, next } = earlier;
    if (next === null) return earlier;
    const hasGaps = earlier.hasGaps || (isCluster && (await lacksSlots()));
    const options = [
      "MATCH",
      patternOf(filter),
      "COUNT",
      PAGE_KEYS,
      ...(type ? ["TYPE", type] : []),
      ...(hasGaps ? ["AVAILABLE"] : []),
    ];
    const name = isCluster ? "CLUSTERSCAN" : "SCAN";
    const page = await scan(client.until(signal), [name], next, options, PAGE_KEYS);
    const listing = {
      keys: [...new Set([...keys, ...page.words])].sort(byName),
      next: page.next,
      hasGaps,
    };
    found.current = new Map([[subject, listing]]);
    return listing;
  };
  const lacksSlots = async (): Promise<boolean> => {
    const [info] = await client.attempt([["CLUSTER", "INFO"]]);
    return !(info instanceof Error) && Figures.ofInfo(info).number("cluster_slots_ok") < SLOTS;
  };
  // Among millions of keys, a scan would take long to come upon the one that the user has named.
  const exactMatch = async (): Promise<Bytes[]> => {
    const key = literalOf(filter);
    const [its] = await client.attempt(key ? [["TYPE", key]] : []);
    return typeof its === "string" && its !== "none" && (!type || type === its) ? [key] : [];
  };
  return useLoad(loadMore, inputs);
}

/** The types of the keys in sight. It is `locked` where the user may not ask. */
export function useTypes(keys: Bytes[]): Map<Bytes, Bytes> {
  const { client } = useServer();
  const [types, setTypes] = useState(new Map<Bytes, Bytes>());
  const unknown = keys.filter((key) => !types.has(key));
  const lookUp = async (): Promise<void> => {
    const replies = await client.attempt(unknown.map((key) => ["TYPE", key]));
    const found = replies.map((reply, at): [Bytes, Bytes] => [
      unknown[at]!,
      reply instanceof Error ? "locked" : asBytes(reply),
    ]);
    setTypes((known) => new Map([...known, ...found]));
  };
  useEffect(() => {
    // The rows do without their badges, and the key's own view shows the error.
    if (unknown.length > 0) lookUp().catch(() => {});
  }, [JSON.stringify(unknown)]);
  return types;
}
