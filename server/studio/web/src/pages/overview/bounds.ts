// Warnings of tenants and feeds at their bounds. INFO does not tell of them, so each is asked.

import type { Client } from "../../server/client";
import { asBytes, asMap, asNumber, asWords } from "../../server/resp";
import { toText } from "../../text/bytes";
import { formatCount, formatSize } from "../../text/format";
import type { Fields } from "../../ui/records";
import { NEARLY_FULL, type Warning } from "./warnings";

const ASKED_MAX = 1000;
const SHOWN_MAX = 5;
/** As long as the charts reach back. */
const REMEMBERED_MS = 300_000;

const nameOf = (fields: Fields): string => toText(asBytes(fields.get("name")));

/** Whether a figure is near its limit, of which 0 is none. */
function isNear(fields: Fields, figure: string, limit: string): boolean {
  const most = asNumber(fields.get(limit));
  return most > 0 && asNumber(fields.get(figure)) > NEARLY_FULL * most;
}

/** The gravest few, so that the charts stay in sight. */
function shortened(warnings: Warning[], page: string): Warning[] {
  if (warnings.length <= SHOWN_MAX) return warnings;
  const bad = warnings.filter((it) => it.tone === "bad");
  const others = warnings.filter((it) => it.tone !== "bad");
  const rest: Warning = {
    tone: "warn",
    title: `And ${formatCount(warnings.length - SHOWN_MAX, "more warning")} of this kind.`,
    detail: `The page ${page} has the figures.`,
  };
  return [...[...bad, ...others].slice(0, SHOWN_MAX), rest];
}

/** It compares each look with the earlier ones. */
export class Bounds {
  private readonly counters = new Map<string, { value: number; grewAtMs: number }>();
  /** Each attempt at a forbidden command would be an entry in the ACL log and the audit log. */
  private readonly forbidden = new Set<string>();

  constructor(
    private readonly client: Client,
    private readonly isCluster: boolean,
  ) {}

  async ofTenants(): Promise<Warning[]> {
    const tenants = await this.describe(["TENANT", "LIST"], ["TENANT", "INFO"]);
    const warnings = tenants.flatMap((tenant) => [...this.ofTenant(tenant)]);
    return shortened(warnings, "Tenants");
  }

  async ofFeeds(): Promise<Warning[]> {
    const feeds = await this.describe(["CDC.LIST"], ["CDC.INFO"]);
    const warnings = feeds.flatMap((feed) => [...this.ofFeed(feed)]);
    return shortened(warnings, "Topology");
  }

  /** Leaves out what the server lacks, or the user may not see. */
  private async describe(list: string[], info: string[]): Promise<Fields[]> {
    const family = list.join(" ");
    if (this.forbidden.has(family)) return [];
    const [names] = await this.client.attempt([list]);
    const asked = asWords(names).slice(0, ASKED_MAX);
    const replies = await this.client.attempt(asked.map((name) => [...info, name]));
    const errors = [names, ...replies].filter((reply) => reply instanceof Error);
    if (errors.some((error) => /^(NOPERM|ERR unknown)/.test(error.message))) {
      this.forbidden.add(family);
    }
    return replies.filter((reply) => !(reply instanceof Error)).map(asMap);
  }

  private *ofTenant(tenant: Fields): Generator<Warning> {
    const name = nameOf(tenant);
    if (tenant.get("eviction") === "noeviction" && isNear(tenant, "bytes", "maxbytes")) {
      const limit = asNumber(tenant.get("maxbytes"));
      const isFull = asNumber(tenant.get("bytes")) > limit;
      yield {
        tone: isFull ? "bad" : "warn",
        title: `The tenant ${name} is ${isFull ? "full" : "nearly full"}.`,
        detail: `Above ${formatSize(limit)}, its writes are refused. Raise its quota, or have it delete keys.`,
      };
    }
    if (this.hasGrown(tenant, "request_memory_refusals")) {
      yield {
        tone: "warn",
        title: `The tenant ${name} was refused memory.`,
        detail: "Its requests need more than its share of request-max-memory.",
      };
    }
  }

  private *ofFeed(feed: Fields): Generator<Warning> {
    const name = nameOf(feed);
    // A cluster adds up the lags of its shards, but not their limits.
    const isFull =
      !this.isCluster && (isNear(feed, "lag", "maxlen") || isNear(feed, "lag-bytes", "maxbytes"));
    const isCurrent = (counter: string): boolean =>
      this.hasGrown(feed, counter) || (isFull && asNumber(feed.get(counter)) > 0);
    if (isCurrent("refused-writes")) {
      yield {
        tone: "bad",
        title: `The feed ${name} has refused writes.`,
        detail: "It had no room. Find the slow group with XINFO GROUPS, or raise its limits.",
      };
    }
    if (isCurrent("dropped-entries")) {
      yield {
        tone: "warn",
        title: `The feed ${name} has dropped entries.`,
        detail: "A group had not acknowledged them, and needs a new snapshot.",
      };
    }
  }

  /** Notes the counter, and tells whether it has grown lately. */
  private hasGrown(fields: Fields, counter: string): boolean {
    const key = `${counter} ${asBytes(fields.get("name"))}`;
    const value = asNumber(fields.get(counter));
    const last = this.counters.get(key) ?? { value, grewAtMs: -Infinity };
    const grewAtMs = value > last.value ? Date.now() : last.grewAtMs;
    this.counters.set(key, { value, grewAtMs });
    return Date.now() - grewAtMs < REMEMBERED_MS;
  }
}
