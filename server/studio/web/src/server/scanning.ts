// One page from a command of the SCAN family.

import type { Bytes } from "../text/bytes";
import { type Client, repliesOf } from "./client";
import { type Command, asBytes, asList, asWords, encode } from "./resp";
import { post } from "./session";

/** A pattern that matches little must not make one click walk all the data. */
const FIRST_PAGE_MS = 200;
const FURTHER_PAGE_MS = 2000;

export interface Scanned {
  words: Bytes[];
  /** `null` at the end. */
  next: Bytes | null;
}

/** The command is `head`, the cursor and the options. */
export async function scan(
  client: Client,
  head: Command,
  cursor: Bytes,
  options: Command,
  wanted: number,
): Promise<Scanned> {
  const timeMs = cursor === "0" ? FIRST_PAGE_MS : FURTHER_PAGE_MS;
  const path = `scan?db=${client.database}&cursor=${head.length}&wanted=${wanted}&ms=${timeMs}`;
  const response = await post(path, encode([[...head, cursor, ...options]]), client.signal);
  const replies = (await repliesOf(response)).map(asList);
  const next = asBytes(replies.at(-1)?.[0]);
  return {
    words: replies.flatMap(([, found]) => asWords(found)),
    next: next === "0" ? null : next,
  };
}
