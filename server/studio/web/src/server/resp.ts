// The Redis protocol, and the parts of a reply.

import { type Bytes, toText } from "../text/bytes";

export class ReplyError extends Error {}

/** What the server sends unasked, such as a message of a channel. */
export class Push {
  constructor(readonly items: Reply[]) {}
}

export type Reply =
  Bytes | number | bigint | boolean | null | ReplyError | Push | Reply[] | Map<Bytes, Reply>;

export type Command = (Bytes | number)[];

export function encode(commands: Command[]): Bytes {
  const bulk = (word: Bytes | number): Bytes => `$${String(word).length}\r\n${word}\r\n`;
  return commands.map((words) => `*${words.length}\r\n${words.map(bulk).join("")}`).join("");
}

export const parseDouble = (text: Bytes): number => Number(text.replace("inf", "Infinity"));

const INCOMPLETE = Symbol();

/** Takes bytes as they arrive. */
export class Parser {
  private bytes: Bytes = "";
  private at = 0;

  /** The replies that these bytes complete. */
  feed(more: Bytes): Reply[] {
    this.bytes += more;
    const replies: Reply[] = [];
    let end = 0;
    try {
      for (; ; end = this.at) replies.push(this.reply());
    } catch (thrown) {
      if (thrown !== INCOMPLETE) throw thrown;
    }
    this.bytes = this.bytes.slice(end);
    this.at = 0;
    return replies;
  }

  private takeUntil(end: number): Bytes {
    if (end < 0 || end + 2 > this.bytes.length) throw INCOMPLETE;
    const taken = this.bytes.slice(this.at, end);
    this.at = end + 2;
    return taken;
  }

  private replies(count: number): Reply[] {
    return Array.from({ length: count }, () => this.reply());
  }

  private reply(): Reply {
    const line = this.takeUntil(this.bytes.indexOf("\r\n", this.at));
    const rest = line.slice(1);
    const number = Number(rest);
    switch (line[0]) {
      case "+":
        return rest;
      case "-":
        return new ReplyError(toText(rest));
      case ":":
      case "(":
        return Number.isSafeInteger(number) ? number : BigInt(rest);
      case ",":
        return parseDouble(rest);
      case "#":
        return rest === "t";
      case "_":
        return null;
      case "$":
        return number < 0 ? null : this.takeUntil(this.at + number);
      case "=":
        return this.takeUntil(this.at + number).slice("txt:".length);
      case "!":
        return new ReplyError(toText(this.takeUntil(this.at + number)));
      case "*":
      case "~":
        return number < 0 ? null : this.replies(number);
      case "%":
        return asMap(this.replies(2 * number));
      case ">":
        return new Push(this.replies(number));
      case "|":
        this.replies(2 * number);
        return this.reply();
      default:
        throw new Error("The server's reply is not in the Redis protocol.");
    }
  }
}

export const asList = (reply?: Reply): Reply[] => (Array.isArray(reply) ? reply : []);

export const asNumber = (reply?: Reply): number => Number(reply ?? 0);

/** Nested replies are joined by spaces. */
export function asBytes(reply?: Reply): Bytes {
  if (Array.isArray(reply)) return reply.map(asBytes).join(" ");
  if (reply instanceof Map) return [...reply].map(asBytes).join(", ");
  if (typeof reply === "number") return String(reply).replace("Infinity", "inf");
  return String(reply ?? "");
}

export const asWords = (reply?: Reply): Bytes[] => asList(reply).map(asBytes);

/** Of a map, or of a list in which names and values take turns. */
export function asPairs(reply?: Reply): [Bytes, Reply][] {
  if (reply instanceof Map) return [...reply];
  const items = asList(reply);
  const names = items.filter((_, at) => at % 2 === 0);
  return names.map((name, at) => [asBytes(name), items[2 * at + 1] ?? null]);
}

export const asMap = (reply?: Reply): Map<Bytes, Reply> => new Map(asPairs(reply));
