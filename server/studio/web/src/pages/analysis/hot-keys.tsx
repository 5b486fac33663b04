// The keys that cost the most, by HOTKEYS.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Command, type Reply, asList, asMap, asNumber, asPairs } from "../../server/resp";
import type { Bytes } from "../../text/bytes";
import { formatMicroseconds, formatSeconds, formatSize, formatTime } from "../../text/format";
import { useAction, useClient, useLoad } from "../../ui/loading";
import { Badge, Button, Card, Select } from "../../ui/parts";
import { Empty, Failure, Loaded } from "../../ui/states";
import { KeyLink } from "../../ui/text";
import { PrefixLink, type Rank, Ranking } from "./ranking";

const KEYS_TRACKED = 64;
const DURATIONS = [10, 60, 600];

function keyRanks(costs?: Reply): Rank[] {
  return asPairs(costs).map(([key, amount]) => ({
    name: <KeyLink name={key} />,
    amount: asNumber(amount),
  }));
}

function prefixRanks(costs: Reply | undefined, database: number): Rank[] {
  const sums = new Map<Bytes, number>();
  for (const [key, amount] of asPairs(costs)) {
    const prefix = key.slice(0, key.indexOf(":") + 1);
    sums.set(prefix, (sums.get(prefix) ?? 0) + asNumber(amount));
  }
  const ranks = [...sums].map(([prefix, amount]) => ({
    name: <PrefixLink prefix={prefix} database={database} />,
    amount,
  }));
  return ranks.sort((a, b) => b.amount - a.amount);
}

export function HotKeys(): VNode {
  const client = useClient();
  const [seconds, setSeconds] = useState(DURATIONS[0]!);
  const action = useAction();
  const load = useLoad(async () => asMap(asList(await client.call("HOTKEYS", "GET"))[0]), [], 1000);
  const report = load.value ?? new Map<Bytes, Reply>();
  const isTracking = asNumber(report.get("tracking-active")) > 0;
  const send = (...words: Command): Promise<void> =>
    action.run(() => client.call("HOTKEYS", ...words).then(load.reload));
  const start = (): Promise<void> =>
    send("START", "METRICS", 2, "CPU", "NET", "COUNT", KEYS_TRACKED, "DURATION", seconds);
  const tools = isTracking ? (
    <Button label="Stop" icon="stop" onClick={() => send("STOP")} />
  ) : (
    <>
      <Select
        label="Duration"
        options={DURATIONS}
        chosen={seconds}
        nameOf={(it) => `For ${formatSeconds(it)}`}
        onChoose={setSeconds}
      />
      <Button label="Track" icon="play" look="primary" onClick={start} />
    </>
  );
  return (
    <>
      <Card title="Tracking" tools={tools}>
        <Failure error={action.error} />
        <Loaded load={load}>
          {() =>
            report.size === 0 ? (
              <Empty icon="overview" title="Find what takes the time">
                <p>This server counts what each key costs, for as long as you say.</p>
              </Empty>
            ) : (
              <div class="toolbar" role="status">
                <Badge tone={isTracking ? "plain" : "good"}>
                  {isTracking ? "running" : "done"}
                </Badge>
                {formatSeconds(asNumber(report.get("collection-duration-ms")) / 1000)} from{" "}
                {formatTime(asNumber(report.get("collection-start-time-unix-ms")))}
              </div>
            )
          }
        </Loaded>
      </Card>
      {report.size > 0 && (
        <div class="grid wide">
          <Ranking
            title="Keys by time"
            format={formatMicroseconds}
            ranks={keyRanks(report.get("by-cpu-time-us"))}
          />
          <Ranking
            title="Keys by traffic"
            format={formatSize}
            ranks={keyRanks(report.get("by-net-bytes"))}
          />
          <Ranking
            title="Prefixes of the hot keys, by time"
            format={formatMicroseconds}
            ranks={prefixRanks(report.get("by-cpu-time-us"), client.database)}
          />
        </div>
      )}
    </>
  );
}
