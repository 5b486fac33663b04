import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import { type Figures, requestsFieldOf } from "../../server/info";
import { fromText } from "../../text/bytes";
import {
  formatCompact,
  formatMicroseconds,
  formatNumber,
  formatPercent,
  formatSeconds,
  formatSize,
} from "../../text/format";
import { Chart, type Line } from "../../ui/chart";
import { useLoad, useServer } from "../../ui/loading";
import { Card, Facts } from "../../ui/parts";
import { Loaded, Notice } from "../../ui/states";
import { Text } from "../../ui/text";
import { Bounds } from "./bounds";
import { Interval, type Sample, TIERS, takeSample } from "./samples";
import { warningsOf } from "./warnings";

/** Asking each tenant and each feed costs far more than a sample. */
const BOUNDS_EVERY_MS = 10_000;

export function Overview(): VNode {
  const { client, isCluster } = useServer();
  const load = useLoad(() => takeSample(client, isCluster), [], 1000);
  return (
    <Loaded load={load}>
      {(samples) => (
        <>
          {!load.error && <Warnings samples={samples} />}
          <Summary info={samples.at(-1)!.info} isCluster={isCluster} />
          <Charts samples={samples} />
        </>
      )}
    </Loaded>
  );
}

function Warnings({ samples }: { samples: Sample[] }): VNode {
  const { client, isCluster } = useServer();
  const { info } = samples.at(-1)!;
  const bounds = useMemo(() => new Bounds(client, isCluster), [client.database]);
  const isTenant = info.has("tenant");
  // In a cluster too, every shard has a part of each feed.
  const hasFeeds = info.number("cdc_feeds") > 0;
  const tenants = useLoad(
    async () => (isTenant ? [] : bounds.ofTenants()),
    [bounds],
    BOUNDS_EVERY_MS,
  );
  const feeds = useLoad(
    async () => (hasFeeds ? bounds.ofFeeds() : []),
    [bounds, hasFeeds],
    BOUNDS_EVERY_MS,
  );
  const warnings = [...warningsOf(samples), ...(tenants.value ?? []), ...(feeds.value ?? [])];
  return (
    <>
      {warnings.map(({ tone, title, detail }) => (
        <Notice tone={tone}>
          <b>
            <Text bytes={fromText(title)} />
          </b>{" "}
          {detail && <Text bytes={fromText(detail)} />}
        </Notice>
      ))}
    </>
  );
}

function Summary({ info, isCluster }: { info: Figures; isCluster: boolean }): VNode {
  const keys = info
    .records(/^db\d+$/)
    .reduce((sum, [, database]) => sum + database.number("keys"), 0);
  return (
    <div class="card summary">
      <Facts
        facts={[
          [isCluster ? "Keys of this shard" : "Keys", formatNumber(keys)],
          info.has("tenant") ? ["Tenant", info.text("tenant")] : ["Engine", info.text("engine")],
          info.has("tenant")
            ? ["Data", formatSize(info.number("used_memory"))]
            : ["Memory of the process", formatSize(info.number("used_memory_rss"))],
          ["Memory of requests", formatSize(info.number(requestsFieldOf(info)))],
          ["Role", info.text("role") === "master" ? "primary" : "replica"],
          ["Running for", formatSeconds(info.number("uptime_in_seconds"))],
          ["Version", info.text("ferrokit_version")],
        ]}
      />
    </div>
  );
}

function Charts({ samples }: { samples: Sample[] }): VNode {
  // The axis spans a minute from the start, so that the first samples do not fill it.
  const times = samples.map((sample) => sample.timeMs);
  const start = Math.min(times[0]! - 1, times.at(-1)! - 60_000);
  const intervals = samples.map((_, at) => Interval.endingAt(samples, at));
  const level = (label: string, valueOf: (info: Figures) => number): Line => ({
    label,
    values: [null, ...samples.map((sample) => valueOf(sample.info))],
  });
  const change = (label: string, valueOf: (interval: Interval) => number | null): Line => ({
    label,
    values: [null, ...intervals.map((interval) => interval && valueOf(interval))],
  });
  const chart = (title: string, format: (value: number) => string, lines: Line[]): VNode => (
    <Card
      title={title}
      tools={<Newest line={lines[0]!} format={format} isAlone={lines.length === 1} />}
    >
      <Chart times={[start, ...times]} lines={lines} format={format} startsAtZero />
    </Card>
  );
  return (
    <div class="grid">
      {chart("Commands a second", formatCompact, [
        change("Commands", (it) => it.rate("total_commands_processed")),
      ])}
      {chart(
        "Latency",
        formatMicroseconds,
        [99, 50, 99.9].map((rank) => change(`p${rank}`, (it) => it.latency(rank / 100))),
      )}
      {chart(
        "Data by tier",
        formatSize,
        Object.entries(TIERS).map(([label, bytesOf]) => level(label, bytesOf)),
      )}
      {chart("Hit rate", formatPercent, [change("Hits", (it) => it.hitRate())])}
      {chart("Clients", formatCompact, [
        level("Connected", (info) => info.number("connected_clients")),
        level("Blocked", (info) => info.number("blocked_clients")),
      ])}
      {chart("Network a second", formatSize, [
        change("Out", (it) => it.rate("total_net_output_bytes")),
        change("In", (it) => it.rate("total_net_input_bytes")),
      ])}
    </div>
  );
}

function Newest({
  line,
  format,
  isAlone,
}: {
  line: Line;
  format: (value: number) => string;
  isAlone: boolean;
}): VNode {
  const value = line.values.at(-1) ?? null;
  return (
    <>
      {!isAlone && <small>{line.label}</small>}
      <span class="newest">{value === null ? "–" : format(value)}</span>
    </>
  );
}
