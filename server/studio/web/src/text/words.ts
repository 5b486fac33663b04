// Command lines, with the quotes of `redis-cli`.

import { type Bytes, fromEscaped, fromText, toEscaped } from "./bytes";

const WORD = /\s*(?:"((?:[^"\\]|\\[^])*)"|'((?:\\'|[^'])*)'|([^\s"']\S*))(?=\s|$)/gy;

export function splitLine(line: string): Bytes[] {
  const matches = [...line.matchAll(WORD)];
  const length = matches.reduce((sum, [match]) => sum + match.length, 0);
  if (line.slice(length).trim() !== "") {
    throw new Error("A quote is not closed, or has no space behind it.");
  }
  return matches.map(([, double, single, bare]) => {
    if (double !== undefined) return fromEscaped(double);
    return fromText(single?.replaceAll("\\'", "'") ?? bare ?? "");
  });
}

export function joinWords(words: Bytes[]): string {
  const quote = (word: Bytes): string => `"${toEscaped(word).replaceAll('"', '\\"')}"`;
  return words.map((word) => (/^[!#-&(-~]+$/.test(word) ? word : quote(word))).join(" ");
}
