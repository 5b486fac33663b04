import type { VNode } from "preact";
import { asBytes, asList, asMap } from "../../server/resp";
import { formatTime } from "../../text/format";
import { useClient, useLoad } from "../../ui/loading";
import { Badge, Card } from "../../ui/parts";
import { type Fields, figureColumn, textColumn } from "../../ui/records";
import { Empty, Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { Text } from "../../ui/text";

function copiesOf(erasure: Fields): VNode[] | string {
  const copies = asList(erasure.get("copies")).map(asMap);
  if (copies.length === 0) return "no copy of this server";
  return copies.map((copy) => (
    <div>
      {asBytes(copy.get("kind"))} <Text bytes={asBytes(copy.get("location"))} />
    </div>
  ));
}

const COLUMNS: Column<Fields>[] = [
  textColumn("Tenant", "name"),
  {
    title: "State",
    look: "tight",
    cell: (it) =>
      it.get("state") === "erased" ? <Badge tone="good">erased</Badge> : <Badge>erasing</Badge>,
  },
  { title: "May still be in", cell: copiesOf },
  figureColumn("Dropped", "dropped_ms", formatTime),
];

export function Erasures(): VNode {
  const client = useClient();
  const load = useLoad(async () => asList(await client.call("TENANT", "ERASURES")), [], 3000);
  const empty = <Empty icon="erase" title="No tenant has been erased" />;
  return (
    <Card>
      <Loaded load={load}>
        {(rows) => <Table stacks columns={COLUMNS} rows={rows.map(asMap)} empty={empty} />}
      </Loaded>
    </Card>
  );
}
