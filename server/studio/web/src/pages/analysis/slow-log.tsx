import type { VNode } from "preact";
import { type Reply, asBytes, asList, asNumber, asWords } from "../../server/resp";
import { fromText } from "../../text/bytes";
import { formatMicroseconds, formatTime } from "../../text/format";
import { joinWords } from "../../text/words";
import { type Question, askThen } from "../../ui/dialog";
import { useClient, useLoad } from "../../ui/loading";
import { Button, Card } from "../../ui/parts";
import { Empty, Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { Text } from "../../ui/text";

const COLUMNS: Column<Reply[]>[] = [
  { title: "When", look: "aside", cell: ([, time]) => formatTime(1000 * asNumber(time)) },
  { title: "Took", look: "figure", cell: ([, , took]) => formatMicroseconds(asNumber(took)) },
  {
    title: "Command",
    cell: ([, , , words]) => <Text bytes={fromText(joinWords(asWords(words)))} />,
  },
  {
    title: "Client",
    look: "tight",
    cell: ([, , , , ...client]) => <Text bytes={asBytes(client).trim()} max={60} />,
  },
];

export function SlowLog(): VNode {
  const client = useClient();
  const load = useLoad(
    async () => asList(await client.call("SLOWLOG", "GET", 128)).map(asList),
    [],
    2000,
  );
  const clearing: Question = {
    title: "Clear the slow log?",
    text: "It is cleared for all users.",
    verb: "Clear",
    isDestructive: true,
    submit: () => client.call("SLOWLOG", "RESET"),
  };
  const none = (
    <Empty icon="check" title="No command was slow">
      <p>The parameter slowlog-log-slower-than says what counts as slow.</p>
    </Empty>
  );
  return (
    <Card
      title="The newest slow commands"
      tools={
        <Button
          label="Clear"
          disabled={!load.value?.length}
          onClick={() => askThen(clearing, load.reload)}
        />
      }
    >
      <Loaded load={load}>
        {(entries) => <Table columns={COLUMNS} rows={entries} empty={none} />}
      </Loaded>
    </Card>
  );
}
