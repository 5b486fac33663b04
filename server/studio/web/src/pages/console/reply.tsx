// A reply as text, or as a table or chart where its shape allows that.

import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { Push, type Reply, asBytes, asList, asMap } from "../../server/resp";
import { type Bytes, fromText, toEscaped } from "../../text/bytes";
import { formatNumber } from "../../text/format";
import { indentJson, isJsonDocument } from "../../text/json";
import { Switch } from "../../ui/parts";
import { SamplesChart, type Series } from "../../ui/samples";
import { Table } from "../../ui/table";
import { Text } from "../../ui/text";

const ITEMS_STEP = 200;
const STRING_BYTES_MAX = 100_000;
const COLUMNS_MAX = 24;
const LINES_MAX = 12;

interface Grid {
  titles: Bytes[];
  rows: (Reply | undefined)[][];
}

function isSamples(reply?: Reply): reply is Reply[] {
  const isSample = (item: Reply): boolean =>
    asList(item).length === 2 &&
    Number.isInteger(asList(item)[0]) &&
    asList(item).every((part) => typeof part === "number");
  return asList(reply).length > 1 && asList(reply).every(isSample);
}

function seriesOf(reply: Reply): Series[] {
  if (isSamples(reply)) return [["Value", reply]];
  const named = reply instanceof Map ? [...reply] : [];
  const series = named.map(([key, parts]): Series => [
    toEscaped(key),
    asList(asList(parts).at(-1)),
  ]);
  return series.every(([, samples]) => isSamples(samples)) ? series.slice(0, LINES_MAX) : [];
}

/** A result of FT.SEARCH has its fields one level down. */
function recordOf(item: Reply): Map<Bytes, Reply> {
  const fields = asMap(item);
  if (!fields.has("extra_attributes")) return fields;
  const id = [...fields].filter(([name]) => name === "id");
  return new Map([...id, ...asMap(fields.get("extra_attributes"))]);
}

function gridOf(reply: Reply): Grid | null {
  if (reply instanceof Map) {
    if (Array.isArray(reply.get("results"))) return gridOf(reply.get("results")!);
    const isFlat = [...reply.values()].every((value) => !(value instanceof Map));
    return reply.size > 0 && isFlat ? { titles: [], rows: [...reply] } : null;
  }
  const items = asList(reply);
  if (items.length === 0) return null;
  if (items.every((item) => item instanceof Map)) {
    const records = items.map(recordOf);
    const titles = [...new Set(records.flatMap((record) => [...record.keys()]))];
    return { titles, rows: records.map((record) => titles.map((title) => record.get(title))) };
  }
  const width = asList(items[0]).length;
  return width > 1 && items.every((item) => asList(item).length === width)
    ? { titles: [], rows: items.map(asList) }
    : null;
}

function GridView({ titles, rows }: Grid): VNode {
  const columns = rows[0]!.map((_, at) => ({
    title: titles.length > 0 && <Text bytes={titles[at]!} />,
    cell: (row: Grid["rows"][0]) => row[at] !== undefined && <Text bytes={asBytes(row[at])} />,
  }));
  return (
    <div class={titles.length > 0 ? "" : "headless"}>
      <Table columns={columns} rows={rows} />
    </div>
  );
}

function Items({ items }: { items: [label: VNode | string, value: Reply][] }): VNode {
  const [shown, setShown] = useState(ITEMS_STEP);
  if (items.length === 0) return <span class="muted">(empty)</span>;
  return (
    <div class="items">
      {items.slice(0, shown).map(([label, value]) => (
        <>
          <span class="muted">{label}</span>
          <div>
            <Plain reply={value} />
          </div>
        </>
      ))}
      {items.length > shown && (
        <button class="row muted" onClick={() => setShown(shown + ITEMS_STEP)}>
          {formatNumber(items.length - shown)} more…
        </button>
      )}
    </div>
  );
}

function Plain({ reply }: { reply: Reply }): VNode {
  if (reply === null) return <span class="muted">(nil)</span>;
  if (reply instanceof Error)
    return (
      <span class="error">
        <Text bytes={fromText(reply.message)} max={2000} />
      </span>
    );
  if (reply instanceof Push) return <Plain reply={reply.items} />;
  if (reply instanceof Map)
    return <Items items={[...reply].map(([name, value]) => [<Text bytes={name} />, value])} />;
  if (Array.isArray(reply))
    return <Items items={reply.map((value, at) => [`${at + 1})`, value])} />;
  if (typeof reply !== "string") return <span class="json-number">{asBytes(reply)}</span>;
  // INFO and its like end their lines so.
  const isReport = /^(# |cluster_state:)/.test(reply);
  return (
    <Text
      bytes={isReport ? reply.replaceAll("\r\n", "\n") : reply}
      max={STRING_BYTES_MAX}
      keepsLines
    />
  );
}

/** The most fitting comes first. */
function viewsOf(reply: Reply): Map<string, VNode> {
  const views = new Map<string, VNode>();
  const series = seriesOf(reply);
  const grid = gridOf(reply);
  if (series.length > 0) views.set("Chart", <SamplesChart series={series} />);
  if (grid && grid.rows.length <= ITEMS_STEP && grid.rows[0]!.length <= COLUMNS_MAX)
    views.set("Table", <GridView {...grid} />);
  if (typeof reply === "string" && reply.length <= STRING_BYTES_MAX && isJsonDocument(reply)) {
    views.set("JSON", <Plain reply={indentJson(reply)} />);
  }
  return views.set("Text", <Plain reply={reply} />);
}

export function ReplyView({ reply }: { reply: Reply }): VNode {
  const views = useMemo(() => viewsOf(reply), [reply]);
  const names = [...views.keys()];
  const [wanted, setWanted] = useState("");
  const view = views.has(wanted) ? wanted : names[0]!;
  return (
    <>
      {names.length > 1 && (
        <Switch label="View" options={names} chosen={view} onChoose={setWanted} />
      )}
      <div class="reply">{views.get(view)}</div>
    </>
  );
}
