// The text of INFO, CLUSTER INFO and CLIENT LIST.

import type { Bytes } from "../text/bytes";
import { type Reply, asBytes } from "./resp";

/** Named values. */
export class Figures {
  private readonly values = new Map<string, Bytes>();

  /** Each entry is a name, the separator and a value. */
  constructor(entries: Bytes[], separator: string) {
    for (const entry of entries) {
      const at = entry.indexOf(separator);
      if (at > 0) this.values.set(entry.slice(0, at), entry.slice(at + 1));
    }
  }

  static ofInfo(reply?: Reply): Figures {
    return new Figures(asBytes(reply).split("\r\n"), ":");
  }

  has(name: string): boolean {
    return this.values.has(name);
  }

  text(name: string): Bytes {
    return this.values.get(name) ?? "";
  }

  /** 0 if it is absent. */
  number(name: string): number {
    return Number(this.text(name));
  }

  sum(names: RegExp): number {
    return this.namesLike(names).reduce((sum, name) => sum + this.number(name), 0);
  }

  /** The values of the form `a=1,b=2`, with their names. */
  records(names: RegExp): [string, Figures][] {
    return this.namesLike(names).map((name) => [
      name,
      new Figures(this.text(name).split(","), "="),
    ]);
  }

  private namesLike(pattern: RegExp): string[] {
    return [...this.values.keys()].filter((name) => pattern.test(name));
  }
}

/** The field of INFO with the memory of requests. A tenant is told only its own. */
export function requestsFieldOf(info: Figures): string {
  return info.has("mem_requests") ? "mem_requests" : "mem_own_requests";
}
