import type { VNode } from "preact";
import { asBytes, asMap } from "../../server/resp";
import type { Bytes } from "../../text/bytes";
import { useClient, useLoad } from "../../ui/loading";
import { Card } from "../../ui/parts";
import { Empty, Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { Text } from "../../ui/text";

const PARAMETER = "key-policies";
/** TENANT/PREFIX*=RULES */
const POLICY = /([^/ ]+)\/([^* ]*\*)=(\S+)/g;

const COLUMNS: Column<Bytes[]>[] = ["Tenant", "Keys", "Rules"].map((title, at) => ({
  title,
  cell: (parts) => <Text bytes={parts[at + 1]!} />,
}));

export function Policies(): VNode {
  const client = useClient();
  const load = useLoad(async () => {
    const value = asMap(await client.call("CONFIG", "GET", PARAMETER)).get(PARAMETER);
    if (value === undefined) throw new Error("NOPERM a tenant does not see the policies");
    return [...asBytes(value).matchAll(POLICY)];
  }, []);
  const empty = (
    <Empty title="No prefix has a policy">
      <p>The parameter {PARAMETER} limits lifetimes and sizes, and keeps values out of logs.</p>
    </Empty>
  );
  return (
    <Card>
      <Loaded load={load}>
        {(rows) => <Table stacks columns={COLUMNS} rows={rows} empty={empty} />}
      </Loaded>
    </Card>
  );
}
