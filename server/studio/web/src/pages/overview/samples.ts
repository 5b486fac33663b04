// The figures of the server, one sample a second.

import type { Client } from "../../server/client";
import { Figures } from "../../server/info";
import { type Reply, asMap, asNumber, asPairs } from "../../server/resp";

const SAMPLES_MAX = 300;
/** After a longer pause, a rate would be an average that the charts show as a moment's. */
const PAUSE_MAX_MS = 10_000;
/** On a quiet server, their times would be all that the chart shows. */
const OWN_COMMANDS = [
  "info",
  "latency|histogram",
  "cluster|info",
  "tenant|list",
  "tenant|info",
  "cdc.list",
  "cdc.info",
];

export interface Sample {
  timeMs: number;
  info: Figures;
  /** For each upper bound in microseconds, the calls that fell into its bucket. */
  latencies: Map<number, number>;
  /** Only in a cluster. */
  cluster: Figures;
}

/** They outlast a visit to another page. */
let samples: Sample[] = [];

function latenciesOf(histograms?: Reply): Map<number, number> {
  const buckets = new Map<number, number>();
  for (const [name, ofCommand] of asPairs(histograms)) {
    if (OWN_COMMANDS.includes(name)) continue;
    let faster = 0;
    for (const [bound, calls] of asPairs(asMap(ofCommand).get("histogram_usec"))) {
      buckets.set(Number(bound), (buckets.get(Number(bound)) ?? 0) + asNumber(calls) - faster);
      faster = asNumber(calls);
    }
  }
  return buckets;
}

export async function takeSample(client: Client, isCluster: boolean): Promise<Sample[]> {
  const commands = [
    ["INFO", "default", "cdc"],
    ["LATENCY", "HISTOGRAM"],
  ];
  const [text, histograms, cluster] = await client.attempt(
    isCluster ? [...commands, ["CLUSTER", "INFO"]] : commands,
  );
  if (text instanceof Error) throw text;
  const info = Figures.ofInfo(text);
  const timeMs = info.number("server_time_usec") / 1000;
  const earlier = samples.filter(
    (sample) => sample.timeMs < timeMs && sample.timeMs > timeMs - 1000 * SAMPLES_MAX,
  );
  samples = [
    ...earlier,
    { timeMs, info, latencies: latenciesOf(histograms), cluster: Figures.ofInfo(cluster) },
  ];
  return samples;
}

/** What has happened between two samples. */
export class Interval {
  constructor(
    readonly before: Sample,
    readonly after: Sample,
  ) {}

  /** `null` where the counters were reset, or nobody looked. */
  static endingAt(all: Sample[], at: number): Interval | null {
    const [before, after] = [all[at - 1], all[at]];
    if (!before || !after || after.timeMs - before.timeMs > PAUSE_MAX_MS) return null;
    const interval = new Interval(before, after);
    return interval.growth("total_commands_processed") < 0 ? null : interval;
  }

  growth(counter: string): number {
    return this.after.info.number(counter) - this.before.info.number(counter);
  }

  rate(counter: string): number {
    return (1000 * this.growth(counter)) / (this.after.timeMs - this.before.timeMs);
  }

  hitRate(): number | null {
    const lookups = this.growth("keyspace_hits") + this.growth("keyspace_misses");
    return lookups > 0 ? this.growth("keyspace_hits") / lookups : null;
  }

  /** The bound of the bucket that holds the percentile. */
  latency(share: number): number | null {
    const bounds = [...this.after.latencies.keys()].sort((a, b) => a - b);
    const callsIn = (bound: number): number =>
      this.after.latencies.get(bound)! - (this.before.latencies.get(bound) ?? 0);
    let wanted = share * bounds.reduce((sum, bound) => sum + callsIn(bound), 0);
    if (wanted <= 0) return null;
    for (const bound of bounds) {
      wanted -= callsIn(bound);
      if (wanted <= 0) return bound;
    }
    return null;
  }
}

/** Those of `hybridlog`, `lsm`, `dash`, `logmap` and `memory`. The first that is present counts. */
const MEMORY_FIELDS = [
  "engine_pages_used_bytes",
  "engine_memory_bytes",
  "engine_region_taken_bytes",
  "engine_data_bytes",
  "used_memory",
];

/** Where the engine has its bytes, apart from its log. */
export const TIERS: Record<string, (info: Figures) => number> = {
  Memory: (info) => info.number(MEMORY_FIELDS.find((name) => info.has(name)) ?? ""),
  Disk: (info) => info.sum(/^engine_(segments_disk|level\d+|value_file)_bytes$/),
  Cloud: (info) => info.number("engine_segments_object_bytes"),
};
