import type { VNode } from "preact";
import type { Client } from "../../server/client";
import { asBytes, asList, asMap, asNumber, asWords } from "../../server/resp";
import { formatPercent, formatSize } from "../../text/format";
import { useClient, useLoad } from "../../ui/loading";
import { Badge, Card, Meter } from "../../ui/parts";
import { type Fields, figureColumn } from "../../ui/records";
import { type PageProps, linkTo } from "../../ui/route";
import { Empty, Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { Text } from "../../ui/text";
import { Query } from "./query";

const nameOf = (index: Fields): string => asBytes(index.get("index_name"));

async function loadIndexes(client: Client): Promise<Fields[]> {
  const names = asWords(await client.call("FT._LIST")).sort();
  const replies = await client.attempt(names.map((name) => ["FT.INFO", name]));
  const indexes = replies.filter((reply) => reply instanceof Map);
  // The user may be refused some indexes, or all.
  if (indexes.length === 0 && replies[0] instanceof Error) throw replies[0];
  return indexes;
}

function keysOf(index: Fields): VNode {
  const definition = asMap(index.get("index_definition"));
  const patterns = asWords(definition.get("prefixes")).map((prefix) => `${prefix}*`);
  return (
    <>
      <Badge>{asBytes(definition.get("key_type"))}</Badge> <Text bytes={patterns.join(" ")} />
    </>
  );
}

function progressOf(index: Fields): VNode {
  const share = asNumber(index.get("percent_indexed"));
  if (asNumber(index.get("indexing")) === 0) return <Badge tone="good">ready</Badge>;
  return (
    <>
      <Meter label="Indexed" share={share} /> <small>{formatPercent(share)}</small>
    </>
  );
}

const COLUMNS: Column<Fields>[] = [
  {
    title: "Index",
    cell: (index) => (
      <a href={linkTo("search", { index: nameOf(index) })}>
        <Text bytes={nameOf(index)} />
      </a>
    ),
  },
  { title: "State", cell: progressOf },
  { title: "Keys", cell: keysOf },
  figureColumn("Documents", "num_docs"),
  figureColumn("Failures", "hash_indexing_failures"),
  figureColumn("Size", "total_index_memory_sz_mb", (mebibytes) => formatSize(mebibytes * 2 ** 20)),
];

export function Search({ parameters }: PageProps): VNode {
  const client = useClient();
  const load = useLoad(() => loadIndexes(client), [], 2000);
  const indexes = load.value ?? [];
  const chosen = indexes.find((index) => nameOf(index) === parameters.index) ?? indexes[0];
  const none = (
    <Empty icon="search" title="No indexes">
      <p>
        FT.CREATE makes one. The <a href={linkTo("console")}>console</a> has a tutorial.
      </p>
    </Empty>
  );
  return (
    <>
      <Card title="Indexes">
        <Loaded load={load}>{() => <Table columns={COLUMNS} rows={indexes} empty={none} />}</Loaded>
      </Card>
      {chosen && (
        <Query
          key={nameOf(chosen)}
          index={nameOf(chosen)}
          indexes={indexes.map(nameOf)}
          attributes={asList(chosen.get("attributes")).map(asMap)}
          query={parameters.query}
        />
      )}
    </>
  );
}
