// This server's primary and replicas.

import type { VNode } from "preact";
import type { Figures } from "../../server/info";
import { toText } from "../../text/bytes";
import { formatNumber, formatSeconds, formatSize } from "../../text/format";
import type { Load } from "../../ui/loading";
import { Badge, Card, type Fact, Facts } from "../../ui/parts";
import { Failure, Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { Text } from "../../ui/text";

const COLUMNS: Column<Figures>[] = [
  {
    title: "Replica",
    cell: (replica) => <Text bytes={`${replica.text("ip")}:${replica.text("port")}`} />,
  },
  {
    title: "State",
    cell: (replica) => (
      <Badge tone={replica.text("state") === "online" ? "good" : "warn"}>
        {replica.text("state")}
      </Badge>
    ),
  },
  {
    title: "Behind by",
    look: "figure",
    cell: (replica) => formatSize(replica.number("lag_bytes")),
  },
  {
    title: "Last heard",
    look: "figure",
    cell: (replica) => `${formatSeconds(replica.number("lag"))} ago`,
  },
];

function factsOf(info: Figures): Fact[] {
  const shared: Fact[] = [
    ["Replicas", info.number("connected_slaves")],
    ["Offset", formatNumber(info.number("master_repl_offset"))],
  ];
  if (info.text("role") === "master")
    return [
      ["Role", "primary"],
      ...shared,
      ["Backlog", formatSize(info.number("repl_backlog_histlen"))],
    ];
  const link =
    info.number("master_sync_in_progress") > 0 ? "full sync" : info.text("master_link_status");
  return [
    ["Role", "replica"],
    ["Primary", <Text bytes={`${info.text("master_host")}:${info.text("master_port")}`} />],
    ["Link", <Badge tone={link === "up" ? "good" : "bad"}>{link}</Badge>],
    ...shared,
  ];
}

export function Replication({ load }: { load: Load<Figures> }): VNode {
  return (
    <Card title="Replication">
      <Loaded load={load}>
        {(info) => (
          <>
            <Facts facts={factsOf(info)} />
            {info.has("master_link_error") && (
              <Failure error={new Error(toText(info.text("master_link_error")))} />
            )}
            <Table
              columns={COLUMNS}
              rows={info.records(/^slave\d+$/).map(([, replica]) => replica)}
              empty={<></>}
            />
          </>
        )}
      </Loaded>
    </Card>
  );
}
