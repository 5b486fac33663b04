// The largest keys and prefixes. The server walks the keys, and goes on while the page is away.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { repliesOf } from "../../server/client";
import { type Reply, asBytes, asList, asMap, asNumber, encode } from "../../server/resp";
import { post } from "../../server/session";
import { toText } from "../../text/bytes";
import { patternOf, readFilter } from "../../text/filters";
import { formatCount, formatSize } from "../../text/format";
import { useAction, useClient, useLoad, useServer } from "../../ui/loading";
import { Badge, Button, Card, Form, Input, Meter, type Tone } from "../../ui/parts";
import type { Fields } from "../../ui/records";
import { Empty, Failure, Loaded } from "../../ui/states";
import { KeyLink } from "../../ui/text";
import { TypeBadge } from "../keys/types";
import { PrefixLink, type Rank, Ranking } from "./ranking";

const TONES: Record<string, Tone> = { done: "good", failed: "bad", cancelled: "warn" };

async function loadReport(): Promise<Fields> {
  const [report] = await repliesOf(await post("analysis"));
  return asMap(report);
}

export function Sizes(): VNode {
  const client = useClient();
  const [draft, setDraft] = useState("");
  const action = useAction();
  const load = useLoad(loadReport, [], 500);
  const total = useLoad(() => client.call("DBSIZE"), []).value;
  const isRunning = load.value?.get("state") === "running";
  const request = (path: string, body?: string): Promise<void> =>
    action.run(() => post(path, body).then(load.reload));
  const start = (): Promise<void> =>
    request(`analysis/start?db=${client.database}`, encode([[patternOf(readFilter(draft))]]));
  return (
    <>
      <Card>
        <Form class="toolbar" onSubmit={start}>
          <Input
            label="Keys"
            placeholder="All keys, or a prefix or pattern"
            value={draft}
            onInput={setDraft}
          />
          {isRunning ? (
            <Button label="Cancel" icon="stop" onClick={() => request("analysis/cancel")} />
          ) : (
            <Button label="Analyse" icon="play" look="primary" />
          )}
        </Form>
        <Failure error={action.error} />
        <Loaded load={load}>
          {(report) =>
            report.size > 0 ? (
              <Progress report={report} total={asNumber(total)} />
            ) : (
              <Empty icon="analysis" title="Find what takes the room">
                <p>The analysis reads the size of every key, in the background.</p>
              </Empty>
            )
          }
        </Loaded>
      </Card>
      {load.value && load.value.size > 0 && <Findings report={load.value} />}
    </>
  );
}

function Progress({ report, total }: { report: Fields; total: number }): VNode {
  const state = asBytes(report.get("state"));
  const keys = asNumber(report.get("keys"));
  const skipped = asNumber(report.get("skipped"));
  const { isCluster } = useServer();
  // Nobody knows how many keys will match a pattern, and DBSIZE counts only one shard.
  const hasShare = report.get("pattern") === "*" && !isCluster;
  return (
    <>
      <div class="toolbar" role="status">
        <Badge tone={TONES[state]}>{state}</Badge>
        <span>
          {formatCount(keys, "key")} with {formatSize(asNumber(report.get("bytes")))} in database{" "}
          {asNumber(report.get("database"))}.
          {skipped > 0 && ` Your user may not read ${formatCount(skipped, "other")}.`}
          {asNumber(report.get("partial")) > 0 &&
            " There are so many prefixes that their sums are lower bounds."}
        </span>
        {state === "running" && (
          <span class="grows">
            {hasShare ? (
              <Meter label="Progress" share={(keys + skipped) / total} />
            ) : (
              <progress aria-label="Progress" />
            )}
          </span>
        )}
      </div>
      {state === "failed" && <Failure error={new Error(toText(asBytes(report.get("error"))))} />}
    </>
  );
}

function Findings({ report }: { report: Fields }): VNode {
  const database = asNumber(report.get("database"));
  const ranks = (
    part: string,
    describe: (name: string, extra?: Reply) => Omit<Rank, "amount">,
  ): Rank[] =>
    asList(report.get(part))
      .map(asList)
      .map(([name, bytes, extra]) => ({
        ...describe(asBytes(name), extra),
        amount: asNumber(bytes),
      }));
  const count = (keys?: Reply): string => formatCount(asNumber(keys), "key");
  return (
    <div class="grid wide">
      <Ranking
        title="Keys"
        format={formatSize}
        ranks={ranks("largest", (name, type) => ({
          name: <KeyLink name={name} database={database} />,
          note: <TypeBadge type={asBytes(type)} />,
        }))}
      />
      <Ranking
        title="Prefixes"
        format={formatSize}
        ranks={ranks("prefixes", (name, keys) => ({
          name: <PrefixLink prefix={name} database={database} />,
          note: count(keys),
        }))}
      />
      <Ranking
        title="Types"
        format={formatSize}
        ranks={ranks("types", (name, keys) => ({
          name: <TypeBadge type={name} />,
          note: count(keys),
        }))}
      />
    </div>
  );
}
