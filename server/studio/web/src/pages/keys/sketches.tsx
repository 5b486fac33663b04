// The viewer of types whose items cannot be listed, only added and asked about.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Command, type Reply, asBytes, asList, asNumber, asPairs } from "../../server/resp";
import { type Bytes, fromEscaped } from "../../text/bytes";
import { formatNumber, formatPercent } from "../../text/format";
import { type Question, askThen } from "../../ui/dialog";
import type { Field } from "../../ui/editor";
import { useClient } from "../../ui/loading";
import { Button, Facts, Form, Input } from "../../ui/parts";
import { factsOf } from "../../ui/records";
import { Empty, Loaded } from "../../ui/states";
import { Table } from "../../ui/table";
import { Text } from "../../ui/text";
import { type ViewerProps, type Writing, useRevised } from "./viewer";

type Row = [Bytes, string];

interface Reading {
  titles: [string, string];
  command: (key: Bytes, item: Bytes) => Command;
  rows: (reply: Reply, item: Bytes) => Row[];
}

export interface Sketch {
  info: string;
  /** Where adding an item does not create the key. */
  creation?: Writing;
  adding: Writing;
  prompt: string;
  /** The answer about what the user has typed. */
  probe: Reading;
  /** What is shown until then. */
  summary?: Reading;
}

const QUANTILES = [0, 0.25, 0.5, 0.75, 0.9, 0.99, 1];

const word = (label: string, initial: string): Field => ({ label, initial, kind: "word" });

function addingBy(command: string, ...rest: Bytes[]): Writing {
  return { fields: [{ label: "Item" }], command: (key, item) => [command, key, item, ...rest] };
}

function probeBy(command: string, title: string, describe: (figure: number) => string): Reading {
  return {
    titles: ["Item", title],
    command: (key, item) => [command, key, item],
    rows: (reply, item) => [[item, describe(asNumber(asList(reply)[0] ?? reply))]],
  };
}

const presence = (found: number): string => (found ? "probably present" : "certainly absent");

const scored = (reply: Reply): Row[] =>
  asPairs(reply).map(([item, score]) => [item, formatNumber(asNumber(score))]);

export const BLOOM: Sketch = {
  info: "BF.INFO",
  adding: addingBy("BF.ADD"),
  prompt: "Test an item",
  probe: probeBy("BF.EXISTS", "Answer", presence),
};

export const CUCKOO: Sketch = {
  info: "CF.INFO",
  adding: addingBy("CF.ADD"),
  prompt: "Test an item",
  probe: probeBy("CF.EXISTS", "Answer", presence),
};

export const COUNT_MIN: Sketch = {
  info: "CMS.INFO",
  creation: {
    fields: [word("Width", "2000"), word("Depth", "5")],
    command: (key, ...size) => ["CMS.INITBYDIM", key, ...size],
  },
  adding: addingBy("CMS.INCRBY", "1"),
  prompt: "Count an item",
  probe: probeBy("CMS.QUERY", "At most", formatNumber),
};

export const TOP_K: Sketch = {
  info: "TOPK.INFO",
  creation: {
    fields: [word("Items to keep", "10")],
    command: (key, count) => ["TOPK.RESERVE", key, count],
  },
  adding: addingBy("TOPK.ADD"),
  prompt: "Test an item",
  probe: probeBy("TOPK.QUERY", "Answer", (found) =>
    found ? "among the top" : "not among the top",
  ),
  summary: {
    titles: ["Item", "Count"],
    command: (key) => ["TOPK.LIST", key, "WITHCOUNT"],
    rows: scored,
  },
};

export const T_DIGEST: Sketch = {
  info: "TDIGEST.INFO",
  creation: {
    fields: [word("Compression", "100")],
    command: (key, compression) => ["TDIGEST.CREATE", key, "COMPRESSION", compression],
  },
  adding: addingBy("TDIGEST.ADD"),
  prompt: "Rank a value",
  probe: probeBy("TDIGEST.CDF", "Share below it", formatPercent),
  summary: {
    titles: ["Quantile", "Value"],
    command: (key) => ["TDIGEST.QUANTILE", key, ...QUANTILES],
    rows: (reply) =>
      asList(reply).map((value, at) => [asBytes(QUANTILES[at]), formatNumber(asNumber(value))]),
  },
};

export const SUGGESTIONS: Sketch = {
  info: "FT.SUGLEN",
  adding: addingBy("FT.SUGADD", "1"),
  prompt: "Complete a prefix",
  probe: {
    titles: ["Suggestion", "Score"],
    command: (key, prefix) => ["FT.SUGGET", key, prefix, "WITHSCORES", "MAX", 20],
    rows: scored,
  },
};

export function SketchViewer({
  name,
  revision,
  onChange,
  sketch,
}: ViewerProps & { sketch: Sketch }): VNode {
  const client = useClient();
  const [draft, setDraft] = useState("");
  const [item, setItem] = useState("");
  const reading = item ? sketch.probe : sketch.summary;
  const info = useRevised(() => client.call(sketch.info, name), [], revision);
  const answer = useRevised(
    async () => reading?.rows(await client.call(...reading.command(name, item)), item) ?? [],
    [item],
    revision,
  );
  const adding: Question = {
    title: "New item",
    fields: sketch.adding.fields,
    verb: "Add",
    submit: (...values) => client.call(...sketch.adding.command(name, ...values)),
  };
  return (
    <>
      <Loaded load={info}>
        {(reply) => <Facts facts={factsOf(reply instanceof Map ? reply : ["items", reply])} />}
      </Loaded>
      <Form class="toolbar" onSubmit={() => setItem(fromEscaped(draft))}>
        <Input label={sketch.prompt} value={draft} onInput={setDraft} />
        <Button label="Find" icon="search" look="bare" />
        <Button label="Add" icon="add" onClick={() => askThen(adding, onChange)} />
      </Form>
      {reading && (
        <Loaded load={answer}>
          {(rows) => (
            <Table
              columns={[
                { title: reading.titles[0], cell: ([item]) => <Text bytes={item} /> },
                { title: reading.titles[1], look: "figure", cell: ([, figure]) => figure },
              ]}
              rows={rows}
              empty={<Empty title="Nothing was found" />}
            />
          )}
        </Loaded>
      )}
    </>
  );
}
