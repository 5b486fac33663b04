// What users type to choose keys or elements: a pattern, or without a wildcard a prefix.

import { type Bytes, fromEscaped, fromText, piecesOf } from "./bytes";

/** Only the escapes of bytes are replaced. Other backslashes are the pattern's own. */
export function readFilter(text: string): Bytes {
  return fromText(text).replace(/\\(?:\\|x[0-9a-fA-F]{2}|[nrt])/g, (escape) =>
    escape === "\\\\" ? escape : fromEscaped(escape),
  );
}

export const writeFilter = (filter: Bytes): string =>
  piecesOf(filter)
    .map((piece) => piece.text)
    .join("");

export const hasWildcard = (filter: Bytes): boolean => /[*?[]/.test(filter);

/** The bytes that a filter without a wildcard names. */
export const literalOf = (filter: Bytes): Bytes => filter.replaceAll("\\\\", "\\");

export const prefixPattern = (prefix: Bytes): Bytes => `${prefix.replace(/[*?[\]\\]/g, "\\$&")}*`;

export const patternOf = (filter: Bytes): Bytes =>
  hasWildcard(filter) ? filter : prefixPattern(literalOf(filter));
