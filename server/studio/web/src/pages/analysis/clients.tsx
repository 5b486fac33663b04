import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { Figures } from "../../server/info";
import { asBytes } from "../../server/resp";
import { fromText } from "../../text/bytes";
import { formatCount, formatSeconds, formatSize } from "../../text/format";
import { type Question, askThen } from "../../ui/dialog";
import { useClient, useLoad } from "../../ui/loading";
import { Button, Card, Input } from "../../ui/parts";
import { Empty, Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { Text } from "../../ui/text";

const SHOWN_MAX = 200;

function textColumn(title: string, name: string): Column<Figures> {
  return {
    title,
    cell: (client) => client.text(name) && <Text bytes={client.text(name)} max={80} />,
  };
}

function figureColumn(
  title: string,
  name: string,
  format: (figure: number) => string,
): Column<Figures> {
  return { title, look: "figure", cell: (client) => format(client.number(name)) };
}

export function Clients(): VNode {
  const client = useClient();
  const [filter, setFilter] = useState("");
  // The list costs what there are clients, so it is read only on request.
  const load = useLoad(
    async () =>
      asBytes(await client.call("CLIENT", "LIST"))
        .trim()
        .split("\n"),
    [],
  );
  const closing = (other: Figures): Question => ({
    title: "Close this connection?",
    text: <Text bytes={`${other.text("addr")} ${other.text("name")}`} />,
    verb: "Close it",
    isDestructive: true,
    submit: () => client.call("CLIENT", "KILL", "ID", other.text("id")),
  });
  const columns: Column<Figures>[] = [
    { ...textColumn("Address", "addr"), look: "tight" },
    textColumn("Name", "name"),
    textColumn("User", "user"),
    textColumn("Last command", "cmd"),
    figureColumn("Age", "age", formatSeconds),
    figureColumn("Idle", "idle", formatSeconds),
    figureColumn("Memory", "tot-mem", formatSize),
    {
      title: "",
      look: "tools",
      cell: (other) => (
        <Button
          label="Close the connection"
          icon="remove"
          look="bare"
          onClick={() => askThen(closing(other), load.reload)}
        />
      ),
    },
  ];
  return (
    <Card>
      <div class="toolbar">
        <Input
          label="Filter"
          placeholder="Address, name, user or command"
          value={filter}
          onInput={setFilter}
        />
        <Button label="Reload" icon="reload" onClick={load.reload} />
      </div>
      <Loaded load={load}>
        {(lines) => {
          const matches = lines.filter((line) => line.includes(fromText(filter)));
          const rows = matches.slice(0, SHOWN_MAX).map((line) => new Figures(line.split(" "), "="));
          return (
            <>
              <Table columns={columns} rows={rows} empty={<Empty title="No client matches" />} />
              <small>
                {rows.length < matches.length && `The first ${rows.length} of `}
                {formatCount(matches.length, "client")}
              </small>
            </>
          );
        }}
      </Loaded>
    </Card>
  );
}
