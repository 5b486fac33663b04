// Keys and values are bytes, not text. This file converts between the two without loss.

/** A string whose every character stands for one byte. */
export type Bytes = string;

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

const CHARACTER_OR_BYTE = new RegExp(
  [
    "([\\x20-\\x7e]+",
    "[\\xc2-\\xdf][\\x80-\\xbf]",
    "(?:\\xe0[\\xa0-\\xbf]|\\xed[\\x80-\\x9f]|[\\xe1-\\xec\\xee\\xef][\\x80-\\xbf])[\\x80-\\xbf]",
    "(?:\\xf0[\\x90-\\xbf]|\\xf4[\\x80-\\x8f]|[\\xf1-\\xf3][\\x80-\\xbf])[\\x80-\\xbf]{2})",
    "[^]",
  ].join("|"),
  "g",
);

/** What takes no room, or changes how its neighbours look. */
const INVISIBLE = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u;

const NAMED_ESCAPES = new Map([
  ["\n", "n"],
  ["\r", "r"],
  ["\t", "t"],
]);

export function toArray(bytes: Bytes): Uint8Array<ArrayBuffer> {
  const array = new Uint8Array(bytes.length);
  for (let at = 0; at < bytes.length; at++) array[at] = bytes.charCodeAt(at);
  return array;
}

export function fromArray(array: Uint8Array): Bytes {
  const STEP = 8192;
  let bytes = "";
  for (let at = 0; at < array.length; at += STEP) {
    // A spread would take each byte through an iterator.
    bytes += Reflect.apply(String.fromCharCode, null, array.subarray(at, at + STEP));
  }
  return bytes;
}

export const fromText = (text: string): Bytes => fromArray(encoder.encode(text));

/** Replaces what is not UTF-8. To show users' data, take `piecesOf`. */
export const toText = (bytes: Bytes): string => decoder.decode(toArray(bytes));

export const hexOfByte = (byte: Bytes): string => byte.charCodeAt(0).toString(16).padStart(2, "0");

export const byteOfHex = (digits: string): Bytes => String.fromCharCode(parseInt(digits, 16));

export interface Piece {
  text: string;
  isEscape: boolean;
}

/** Printable runs, and escapes for all else. The characters in `kept` count as printable. */
export function piecesOf(bytes: Bytes, kept = ""): Piece[] {
  const pieces: Piece[] = [];
  for (const [match, valid] of bytes.matchAll(CHARACTER_OR_BYTE)) {
    const decoded = valid === undefined ? match : toText(valid);
    const isEscape = valid === undefined ? !kept.includes(match) : INVISIBLE.test(decoded);
    const text = isEscape ? [...match].map(escapeOf).join("") : decoded;
    const last = pieces.at(-1);
    if (last?.isEscape === isEscape) last.text += text;
    else pieces.push({ text, isEscape });
  }
  return pieces;
}

function escapeOf(byte: Bytes): string {
  return `\\${NAMED_ESCAPES.get(byte) ?? `x${hexOfByte(byte)}`}`;
}

export function isPrintable(bytes: Bytes, kept = ""): boolean {
  return piecesOf(bytes, kept).every((piece) => !piece.isEscape);
}

export function toEscaped(bytes: Bytes): string {
  const pieces = piecesOf(bytes.replaceAll("\\", "\\\\"));
  return pieces.map((piece) => piece.text).join("");
}

/** As in `redis-cli`, a backslash before any other character stands for that character. */
export function fromEscaped(text: string): Bytes {
  const named = new Map([...NAMED_ESCAPES].map(([byte, name]) => [name, byte]));
  named.set("a", "\x07").set("b", "\b");
  return fromText(text).replace(/\\(?:x([0-9a-fA-F]{2})|([^]))/g, (_, hex?: string, name = "") =>
    hex === undefined ? (named.get(name) ?? name) : byteOfHex(hex),
  );
}

export function toHex(bytes: Bytes): string {
  return [...bytes].map(hexOfByte).join(" ");
}

export function fromHex(text: string): Bytes {
  const digits = text.replace(/\s/g, "");
  if (/[^0-9a-f]/i.test(digits) || digits.length % 2 === 1) {
    throw new Error("Hex needs two digits from 0 to f for each byte.");
  }
  return digits.replace(/../g, byteOfHex);
}
