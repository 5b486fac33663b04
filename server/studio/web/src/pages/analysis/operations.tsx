// The commands that are running, and the memory that requests hold.

import type { VNode } from "preact";
import type { Client } from "../../server/client";
import { Figures, requestsFieldOf } from "../../server/info";
import { asBytes, asList, asMap, asNumber } from "../../server/resp";
import type { Bytes } from "../../text/bytes";
import { formatCount, formatMicroseconds, formatNumber, formatSize } from "../../text/format";
import { type Question, askThen } from "../../ui/dialog";
import { useClient, useLoad } from "../../ui/loading";
import { Button, Card, type Fact, Facts } from "../../ui/parts";
import { type Fields, figureColumn, textColumn } from "../../ui/records";
import { Empty, Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { Text } from "../../ui/text";

const SHOWN_MAX = 200;

/** The peak, and what the memory is for. A tenant is told none of them. */
const SERVER_FIGURES = [
  "Peak",
  "Input",
  "Replies",
  "Transactions",
  "Values",
  "Scripts",
  "Queries",
  "Snapshots",
];

const idOf = (operation: Fields): Bytes => asBytes(operation.get("id"));

const timeOf = (operation: Fields): number => asNumber(operation.get("milliseconds"));

function lineOf(operation: Fields): Bytes {
  const name = asBytes(operation.get("command")).replace("|", " ");
  const words = asBytes(operation.get("arguments"));
  return words ? `${name} ${words}` : name;
}

async function listOperations(client: Client): Promise<Fields[]> {
  return asList(await client.call("OPERATION", "LIST")).map(asMap);
}

/** The ID is that of the client, which may have gone on to another command during the question. */
async function end(client: Client, shown: Fields): Promise<void> {
  const operations = await listOperations(client);
  const current = operations.find((it) => idOf(it) === idOf(shown));
  const isSame = current && lineOf(current) === lineOf(shown) && timeOf(current) >= timeOf(shown);
  const ended = new Error("The command has ended meanwhile.");
  if (!isSame) throw ended;
  const count = await client.call("OPERATION", "KILL", idOf(shown));
  if (count === 0) throw ended;
}

function ending(client: Client, operation: Fields): Question {
  return {
    title: "End this command?",
    text: (
      <>
        <Text bytes={lineOf(operation)} />
        <p>Its client gets an error. A command that has begun its commit runs to its end.</p>
      </>
    ),
    verb: "End it",
    isDestructive: true,
    submit: () => end(client, operation),
  };
}

function Running(): VNode {
  const client = useClient();
  const load = useLoad(() => listOperations(client), [], 2000);
  const columns: Column<Fields>[] = [
    { ...textColumn("Client", "addr"), look: "tight" },
    { ...textColumn("User", "user"), look: "tight" },
    { ...textColumn("Tenant", "tenant"), look: "tight" },
    { title: "Command", cell: (operation) => <Text bytes={lineOf(operation)} /> },
    figureColumn("Time", "milliseconds", (ms) => formatMicroseconds(1000 * ms)),
    figureColumn("Memory", "memory", formatSize),
    {
      title: "",
      look: "tools",
      cell: (operation) => (
        <Button
          label="End the command"
          icon="remove"
          look="bare"
          onClick={() => askThen(ending(client, operation), load.reload)}
        />
      ),
    },
  ];
  const none = <Empty icon="check" title="No long command is running" />;
  return (
    <Card title="Running commands">
      <Loaded load={load}>
        {(operations) => (
          <>
            <Table
              stacks
              columns={columns}
              rows={operations.slice(0, SHOWN_MAX)}
              keyOf={idOf}
              empty={none}
            />
            {operations.length > SHOWN_MAX && (
              <small>
                The oldest {SHOWN_MAX} of {formatCount(operations.length, "command")}
              </small>
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}

function memoryFacts(info: Figures): Fact[] {
  const size = (name: string): string => formatSize(info.number(name));
  const totals: Fact[] = [
    ["Reserved", size(requestsFieldOf(info))],
    ["Refusals", formatNumber(info.number(`${requestsFieldOf(info)}_refusals`))],
  ];
  if (!info.has("mem_requests")) return totals;
  const limit = info.number("mem_requests_max") > 0 ? size("mem_requests_max") : "none";
  const details = SERVER_FIGURES.map((label): Fact => [
    label,
    size(`mem_requests_${label.toLowerCase()}`),
  ]);
  return [...totals, ["Limit", limit], ...details];
}

function Memory(): VNode {
  const client = useClient();
  const load = useLoad(async () => Figures.ofInfo(await client.call("INFO", "memory")), [], 2000);
  return (
    <Card title="Memory of requests">
      <Loaded load={load}>{(info) => <Facts facts={memoryFacts(info)} />}</Loaded>
    </Card>
  );
}

export function Operations(): VNode {
  return (
    <>
      <Running />
      <Memory />
    </>
  );
}
