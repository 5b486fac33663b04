// The tenants, each with its usage and its quotas.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { Client } from "../../server/client";
import { asMap, asNumber, asWords } from "../../server/resp";
import type { Bytes } from "../../text/bytes";
import { formatCount, formatNumber, formatSize } from "../../text/format";
import { askThen } from "../../ui/dialog";
import { useClient, useLoad } from "../../ui/loading";
import { Badge, Button, Card, Input, Meter } from "../../ui/parts";
import { type Fields, figureColumn, textColumn } from "../../ui/records";
import { Empty, Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { altering, creating, nameOf, removing } from "./questions";

const SHOWN_MAX = 100;

function quotaColumn(title: string, name: string, format = formatNumber): Column<Fields> {
  const cell = (tenant: Fields): string => {
    const used = format(asNumber(tenant.get(name)));
    const limit = asNumber(tenant.get(`max${name}`));
    return limit > 0 ? `${used} of ${format(limit)}` : used;
  };
  return { title, look: "figure", cell };
}

const shareOf = (tenant: Fields): number =>
  asNumber(tenant.get("bytes")) / asNumber(tenant.get("maxbytes"));

function stateOf(tenant: Fields): VNode {
  const isOver = Number.isFinite(shareOf(tenant)) && shareOf(tenant) > 1;
  if (isOver && tenant.get("eviction") === "noeviction") return <Badge tone="bad">full</Badge>;
  return tenant.get("state") === "awake" ? <Badge tone="good">awake</Badge> : <Badge>asleep</Badge>;
}

/** Leaves out a tenant that is dropped meanwhile. */
async function loadTenants(client: Client, names: Bytes[]): Promise<Fields[]> {
  const replies = await client.attempt(names.map((name) => ["TENANT", "INFO", name]));
  const kept = replies.filter((it) => !(it instanceof Error && /no such tenant/.test(it.message)));
  const error = kept.find((reply) => reply instanceof Error);
  if (error) throw error;
  return kept.map(asMap);
}

function Rows({ names, onChange }: { names: Bytes[]; onChange: () => void }): VNode {
  const client = useClient();
  const shown = names.slice(0, SHOWN_MAX);
  const load = useLoad(() => loadTenants(client, shown), [shown.join()], 2000);
  const toolsOf = (tenant: Fields): VNode => (
    <>
      <Button
        label="Edit"
        icon="edit"
        look="bare"
        onClick={() => askThen(altering(client, tenant), load.reload)}
      />
      <Button
        label="Drop"
        icon="remove"
        look="bare"
        onClick={() => askThen(removing(client, tenant, "Drop"), onChange)}
      />
      <Button
        label="Erase"
        icon="erase"
        look="bare"
        onClick={() => askThen(removing(client, tenant, "Erase"), onChange)}
      />
    </>
  );
  const columns: Column<Fields>[] = [
    textColumn("Tenant", "name"),
    { title: "State", look: "tight", cell: stateOf },
    quotaColumn("Data", "bytes", formatSize),
    {
      title: "",
      look: "meter",
      cell: (it) => Number.isFinite(shareOf(it)) && <Meter share={shareOf(it)} label="Data" />,
    },
    quotaColumn("Clients", "clients"),
    figureColumn("Memory", "request_memory", formatSize),
    figureColumn("Refusals", "request_memory_refusals"),
    figureColumn("Commands", "commands"),
    figureColumn("Throttled", "throttled"),
    { title: "", look: "tools", cell: toolsOf },
  ];
  return (
    <Loaded load={load}>
      {(rows) => (
        <>
          <Table
            stacks
            columns={columns}
            rows={rows}
            keyOf={nameOf}
            empty={<Empty title="No tenant matches" />}
          />
          <small>
            {shown.length < names.length && `The first ${shown.length} of `}
            {formatCount(names.length, "tenant")}
          </small>
        </>
      )}
    </Loaded>
  );
}

export function Usage(): VNode {
  const client = useClient();
  const [filter, setFilter] = useState("");
  const load = useLoad(async () => asWords(await client.call("TENANT", "LIST")), [], 10_000);
  return (
    <Card>
      <Loaded load={load}>
        {(names) => (
          <>
            <div class="toolbar">
              <Input label="Filter" placeholder="Name" value={filter} onInput={setFilter} />
              <Button
                label="New tenant"
                icon="add"
                onClick={() => askThen(creating(client), load.reload)}
              />
            </div>
            {names.length > 0 ? (
              <Rows names={names.filter((name) => name.includes(filter))} onChange={load.reload} />
            ) : (
              <Empty icon="tenants" title="This server has no tenants">
                <p>A tenant sees a Redis of its own, within its quotas.</p>
              </Empty>
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}
