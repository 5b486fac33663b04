// The viewer of graphs: their counts, a query, and its answer.

import type { VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Client } from "../../../server/client";
import { asBytes } from "../../../server/resp";
import { type Bytes, fromText } from "../../../text/bytes";
import { formatCount, formatNumber } from "../../../text/format";
import { useAction, useClient } from "../../../ui/loading";
import { Button, type Fact, Facts, Form, Switch } from "../../../ui/parts";
import { Failure, Loaded } from "../../../ui/states";
import { Table } from "../../../ui/table";
import { LongText, Text } from "../../../ui/text";
import { type ViewerProps, useRevised } from "../viewer";
import { type Answer, rowsOf, runQuery } from "./answer";
import { Drawing } from "./drawing";

const FIRST_QUERY = "MATCH (n) OPTIONAL MATCH (n)-[e]->(m) RETURN n, e, m LIMIT 50";

const COUNTS = Object.entries({
  Nodes: "MATCH (n) RETURN count(n)",
  Edges: "MATCH ()-[e]->() RETURN count(e)",
  Labels: "CALL db.labels() YIELD label RETURN count(*)",
  "Edge types": "CALL db.relationshipTypes() YIELD relationshipType RETURN count(*)",
});

async function loadCounts(client: Client, name: Bytes): Promise<Fact[]> {
  const replies = await client.callAll(COUNTS.map(([, query]) => ["GRAPH.RO_QUERY", name, query]));
  return COUNTS.map(([title], at) => [title, formatNumber(Number(asBytes(rowsOf(replies[at]))))]);
}

export function GraphViewer({ name, revision, onChange }: ViewerProps): VNode {
  const client = useClient();
  const counts = useRevised(() => loadCounts(client, name), [], revision);
  const [draft, setDraft] = useState(FIRST_QUERY);
  const [access, setAccess] = useState("Read only");
  const [view, setView] = useState("Drawing");
  const [answer, setAnswer] = useState<Answer>();
  const action = useAction();
  const latest = useRef({ query: FIRST_QUERY, mayWrite: false });
  const run = (query: string, mayWrite: boolean): void => {
    if (action.isRunning) return;
    latest.current = { query, mayWrite };
    setAnswer(undefined);
    void action.run(async () => {
      setAnswer(await runQuery(client, name, fromText(query), mayWrite));
      if (mayWrite) onChange();
    });
  };
  useLayoutEffect(() => {
    // A reload must never repeat a write.
    if (!latest.current.mayWrite) run(latest.current.query, false);
  }, [revision]);
  const submit = (): void => run(draft, access === "May write");
  const canDraw = answer !== undefined && answer.nodes.size + answer.edges.size > 0;
  return (
    <>
      <Loaded load={counts}>{(facts) => <Facts facts={facts} />}</Loaded>
      <Form class="toolbar cypher" onSubmit={submit}>
        <textarea
          class="mono"
          aria-label="Query"
          rows={2}
          spellcheck={false}
          value={draft}
          onInput={(event) => setDraft(event.currentTarget.value)}
          onKeyDown={({ key, ctrlKey, metaKey }) =>
            key === "Enter" && (ctrlKey || metaKey) && submit()
          }
        />
        <Button label="Run" look="primary" disabled={action.isRunning} />
        <Switch
          label="Access"
          options={["Read only", "May write"]}
          chosen={access}
          onChoose={setAccess}
        />
        <span class="grows" />
        {canDraw && (
          <Switch label="View" options={["Drawing", "Table"]} chosen={view} onChoose={setView} />
        )}
      </Form>
      <Failure error={action.error} />
      {answer &&
        (canDraw && view === "Drawing" ? <Drawing answer={answer} /> : <Rows {...answer} />)}
      {answer && <small role="status">{summaryOf(answer)}</small>}
    </>
  );
}

function Rows({ columns, rows }: Answer): VNode | null {
  if (columns.length === 0) return null;
  return (
    <Table
      rows={rows}
      columns={columns.map((title, at) => ({
        title: <Text bytes={title} max={80} />,
        cell: (row: Bytes[]) => <LongText bytes={row[at] ?? ""} />,
      }))}
    />
  );
}

function summaryOf({ rows, rowCount, statistics }: Answer): string {
  const part = rows.length < rowCount ? `The first ${formatNumber(rows.length)} of ` : "";
  return [part + formatCount(rowCount, "row"), ...statistics].join(" · ");
}
