// Feeds of changes, and the pipelines that deliver them.

import type { VNode } from "preact";
import { asBytes, asNumber, asWords } from "../../server/resp";
import { fromText } from "../../text/bytes";
import { type Load, useAction, useClient, useLoad } from "../../ui/loading";
import { Badge, Button, Card, type Tone } from "../../ui/parts";
import { type Fields, figureColumn, textColumn } from "../../ui/records";
import { Empty, Failure, Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { KeyLink, Text } from "../../ui/text";

const PIPELINE_TONES: Record<string, Tone> = { running: "good", stalled: "bad", held: "warn" };

/** The description of each feed, or of each pipeline. */
function useDescriptions(family: "CDC" | "PIPELINE"): Load<Fields[]> {
  const client = useClient();
  const load = async (): Promise<Fields[]> => {
    const names = asWords(await client.call(`${family}.LIST`));
    const replies = await client.attempt(names.map((name) => [`${family}.INFO`, name]));
    const described = (reply: unknown, at: number): Fields =>
      reply instanceof Error
        ? new Map([
            ["name", names[at]!],
            ["error", fromText(reply.message)],
          ])
        : (reply as Fields);
    return replies.map(described);
  };
  return useLoad(load, [], 2000);
}

function errorOf(fields: Fields): VNode | false {
  return (
    fields.has("error") && (
      <div class="error">
        <Text bytes={asBytes(fields.get("error"))} />
      </div>
    )
  );
}

const FEED_COLUMNS: Column<Fields>[] = [
  {
    title: "Feed",
    cell: (feed) => (
      <>
        <KeyLink name={asBytes(feed.get("name"))} />{" "}
        {asNumber(feed.get("snapshot-running")) > 0 && <Badge>snapshot</Badge>}
        {errorOf(feed)}
      </>
    ),
  },
  {
    title: "Keys",
    cell: (feed) => <Text bytes={`${asWords(feed.get("prefixes")).join("* ")}*`} />,
  },
  figureColumn("Entries", "length"),
  figureColumn("Lag", "lag"),
  figureColumn("Dropped", "dropped-entries"),
  figureColumn("Refused writes", "refused-writes"),
];

export function Feeds(): VNode {
  const none = (
    <Empty title="No feeds">
      <p>CDC.CREATE records the writes to some keys in a stream.</p>
    </Empty>
  );
  return (
    <Card title="Feeds">
      <Loaded load={useDescriptions("CDC")}>
        {(feeds) => <Table columns={FEED_COLUMNS} rows={feeds} empty={none} />}
      </Loaded>
    </Card>
  );
}

export function Pipelines(): VNode {
  const client = useClient();
  const load = useDescriptions("PIPELINE");
  const action = useAction();
  const toggle = (pipeline: Fields): VNode => {
    const isPaused = asNumber(pipeline.get("paused")) > 0;
    const send = (): Promise<void> =>
      client
        .call(isPaused ? "PIPELINE.RESUME" : "PIPELINE.PAUSE", asBytes(pipeline.get("name")))
        .then(load.reload);
    return <Button label={isPaused ? "Resume" : "Pause"} onClick={() => action.run(send)} />;
  };
  const stateOf = (pipeline: Fields): VNode => {
    const state = asBytes(pipeline.get("state") ?? "unknown");
    return (
      <>
        <Badge tone={PIPELINE_TONES[state]}>{state}</Badge>
        {errorOf(pipeline)}
      </>
    );
  };
  const columns: Column<Fields>[] = [
    textColumn("Pipeline", "name"),
    { title: "State", cell: stateOf },
    textColumn("From", "source"),
    {
      title: "To",
      cell: (pipeline) => (
        <Text
          bytes={asBytes(
            pipeline.get("stream") ?? pipeline.get("webhook") ?? pipeline.get("topic"),
          )}
        />
      ),
    },
    figureColumn("Lag", "lag"),
    figureColumn("Delivered", "delivered"),
    figureColumn("Failed", "failed"),
    { title: "", look: "tools", cell: toggle },
  ];
  const none = (
    <Empty title="No pipelines">
      <p>PIPELINE.CREATE delivers a stream to another, a webhook or Kafka.</p>
    </Empty>
  );
  return (
    <Card title="Pipelines">
      <Failure error={action.error} />
      <Loaded load={load}>
        {(pipelines) => <Table columns={columns} rows={pipelines} empty={none} />}
      </Loaded>
    </Card>
  );
}
