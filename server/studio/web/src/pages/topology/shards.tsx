// The shards of a cluster, their slots, and the moves between them.

import type { VNode } from "preact";
import { type Reply, asBytes, asList, asMap, asNumber, asPairs } from "../../server/resp";
import { formatCount, formatNumber, formatSize } from "../../text/format";
import { colorOf } from "../../ui/chart";
import { useClient, useLoad } from "../../ui/loading";
import { Badge, Card } from "../../ui/parts";
import { type Fields, figureColumn, textColumn } from "../../ui/records";
import { Empty, Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { Text } from "../../ui/text";

const SLOTS = 16_384;

interface Shard {
  color: string;
  ranges: [first: number, last: number][];
  nodes: Fields[];
}

function shardOf(reply: Reply, at: number): Shard {
  const fields = asMap(reply);
  return {
    color: `var(${colorOf(at)})`,
    ranges: asPairs(fields.get("slots")).map(([first, last]) => [Number(first), asNumber(last)]),
    nodes: asList(fields.get("nodes")).map(asMap),
  };
}

const addressOf = (node: Fields): string =>
  `${asBytes(node.get("endpoint"))}:${asBytes(node.get("port") ?? node.get("tls-port"))}`;

function SlotMap({ shards }: { shards: Shard[] }): VNode {
  const boxesOf = ({ ranges, color }: Shard): VNode[] =>
    ranges.map(([first, last]) => (
      <rect x={first} width={last - first + 1} height={1} style={{ fill: color }}>
        <title>
          Slots {first} to {last}
        </title>
      </rect>
    ));
  return (
    <svg
      class="slots"
      role="img"
      aria-label="The slots of each shard"
      viewBox={`0 0 ${SLOTS} 1`}
      preserveAspectRatio="none"
    >
      {shards.flatMap(boxesOf)}
    </svg>
  );
}

function ShardView({ shard, ownId }: { shard: Shard; ownId: string }): VNode {
  const slots = shard.ranges.reduce((sum, [first, last]) => sum + last - first + 1, 0);
  const primary = shard.nodes.find((node) => node.get("role") === "master");
  const offsetOf = (node?: Fields): number => asNumber(node?.get("replication-offset"));
  const serverOf = (node: Fields): VNode => {
    const health = asBytes(node.get("health"));
    const lag = offsetOf(primary) - offsetOf(node);
    return (
      <li>
        <Text bytes={addressOf(node)} />
        <small class="grows">
          {node === primary ? "primary" : "replica"}
          {node.get("id") === ownId && ", this server"}
          {lag > 0 && `, ${formatNumber(lag)} behind`}
        </small>
        <Badge tone={health === "online" ? "good" : "bad"}>{health}</Badge>
      </li>
    );
  };
  return (
    <div class="shard" style={{ "--tone": shard.color }}>
      <b>{formatCount(slots, "slot")}</b>
      <ul>{shard.nodes.map(serverOf)}</ul>
    </div>
  );
}

function moveColumns(shards: Shard[]): Column<Fields>[] {
  const nodes = shards.flatMap((shard) => shard.nodes);
  const serverColumn = (title: string, name: string): Column<Fields> => ({
    title,
    look: "tight",
    cell: (move) => {
      const node = nodes.find((node) => node.get("id") === move.get(name));
      return <Text bytes={node ? addressOf(node) : asBytes(move.get(name))} />;
    },
  });
  return [
    textColumn("Slots", "slot_ranges"),
    {
      title: "State",
      cell: (move) => (
        <>
          <Badge tone={move.get("message") ? "warn" : "plain"}>{asBytes(move.get("state"))}</Badge>
          {move.get("message") && (
            <div class="error">
              <Text bytes={asBytes(move.get("message"))} />
            </div>
          )}
        </>
      ),
    },
    serverColumn("From", "source_node"),
    serverColumn("To", "target_node"),
    figureColumn("Keys", "keys"),
    figureColumn("Sent", "sent_bytes", formatSize),
  ];
}

export function Shards(): VNode {
  const client = useClient();
  const map = useLoad(
    () =>
      client.callAll([
        ["CLUSTER", "SHARDS"],
        ["CLUSTER", "MYID"],
      ]),
    [],
    2000,
  );
  const moves = useLoad(
    async () => asList(await client.call("CLUSTER", "GETSLOTMIGRATIONS")).map(asMap),
    [],
    2000,
  );
  const shards = asList(map.value?.[0]).map(shardOf);
  return (
    <>
      <Card title="Shards">
        <Loaded load={map}>
          {([, ownId]) => (
            <>
              <SlotMap shards={shards} />
              <div class="grid">
                {shards.map((shard) => (
                  <ShardView shard={shard} ownId={asBytes(ownId)} />
                ))}
              </div>
            </>
          )}
        </Loaded>
      </Card>
      <Card title="Moves of slots">
        <Loaded load={moves}>
          {(rows) => (
            <Table
              columns={moveColumns(shards)}
              rows={rows}
              empty={<Empty icon="check" title="No slots are moving" />}
            />
          )}
        </Loaded>
      </Card>
    </>
  );
}
