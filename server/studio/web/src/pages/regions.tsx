// This server's region, and its links to the others.

import type { VNode } from "preact";
import { Figures } from "../server/info";
import { toText } from "../text/bytes";
import { formatMicroseconds, formatNumber, formatSeconds, formatSize } from "../text/format";
import { useLoad, useServer } from "../ui/loading";
import { Badge, Card, type Fact, Facts, type Tone } from "../ui/parts";
import { Empty, Loaded, Notice } from "../ui/states";
import { type Column, Table } from "../ui/table";
import { Text } from "../ui/text";

const TONES: Record<string, Tone> = {
  live: "good",
  online: "good",
  replica: "plain",
  down: "bad",
  failed: "bad",
};

function badgeOf(state: string): VNode {
  return <Badge tone={TONES[state] ?? "warn"}>{state}</Badge>;
}

function formatSpan(ms: number): string {
  if (ms < 0) return `−${formatSpan(-ms)}`;
  if (ms < 1000) return `${ms} ms`;
  return ms < 60_000 ? formatMicroseconds(ms * 1000) : formatSeconds(ms / 1000);
}

const COLUMNS: Column<Figures>[] = [
  { title: "Region", cell: (peer) => <Text bytes={peer.text("name")} /> },
  { title: "State", cell: (peer) => badgeOf(peer.text("state")) },
  { title: "Lag", look: "figure", cell: (peer) => formatSpan(peer.number("lag_ms")) },
  {
    title: "Pending commits",
    look: "figure",
    cell: (peer) => formatNumber(peer.number("pending_commits")),
  },
  { title: "Clock skew", look: "figure", cell: (peer) => formatSpan(peer.number("clock_skew_ms")) },
];

function factsOf(info: Figures): Fact[] {
  const count = (name: string): string => formatNumber(info.number(`region_${name}`));
  const size = (name: string): string => formatSize(info.number(`region_${name}_bytes`));
  return [
    ["Name", <Text bytes={info.text("region_name")} />],
    ["State", badgeOf(info.text("region_state"))],
    ["Conflicts", count("conflicts")],
    ["Refused writes", count("refused_writes")],
    ["Unsettled entries", count("shadow_entries")],
    ["Log", size("log")],
    ["Sent", size("sent")],
    ["Received", size("received")],
  ];
}

function Peers({ info }: { info: Figures }): VNode {
  const none =
    info.text("region_state") === "replica" ? (
      <Empty title="The primary has the links" />
    ) : (
      <Empty title="No other regions">
        <p>REGION ADD links this region with another.</p>
      </Empty>
    );
  const peers = info.records(/^region_peer\d+$/).map(([, peer]) => peer);
  return <Table columns={COLUMNS} rows={peers} empty={none} stacks />;
}

function Region({ info }: { info: Figures }): VNode {
  const { isCluster } = useServer();
  const error = toText(info.text("region_last_error"));
  return (
    <>
      <Card title={isCluster ? "This shard" : "This region"}>
        <Facts facts={factsOf(info)} />
        {error && <Notice tone="warn">The last error: {error}</Notice>}
      </Card>
      <Card title="Other regions">
        <Peers info={info} />
      </Card>
    </>
  );
}

export function Regions(): VNode {
  const { client } = useServer();
  const load = useLoad(async () => Figures.ofInfo(await client.call("INFO", "regions")), [], 1000);
  const none = (
    <Card>
      <Empty title="This server is in no region" icon="regions">
        <p>With the parameter region, servers in several places take writes to the same keys.</p>
      </Empty>
    </Card>
  );
  return (
    <Loaded load={load}>
      {(info) => (info.text("region_name") ? <Region info={info} /> : none)}
    </Loaded>
  );
}
