// The form that queries one index, and its results.

import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { asBytes, asList, asMap, asNumber } from "../../server/resp";
import { type Bytes, fromText, toEscaped, toText } from "../../text/bytes";
import { formatCount, formatNumber } from "../../text/format";
import { useClient, useLoad } from "../../ui/loading";
import { Pager } from "../../ui/pager";
import { Badge, Button, Card, Form, Input, Select } from "../../ui/parts";
import { type Fields, figureColumn } from "../../ui/records";
import { goTo, linkTo } from "../../ui/route";
import { Empty, Loaded } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { KeyLink, Text } from "../../ui/text";

const PAGE_RESULTS = 20;

interface Props {
  index: Bytes;
  indexes: Bytes[];
  attributes: Fields[];
  query?: Bytes;
}

const nameOf = (attribute: Fields): Bytes => asBytes(attribute.get("attribute"));

export function Query({ index, indexes, attributes, query }: Props): VNode {
  const [draft, setDraft] = useState("");
  const [order, setOrder] = useState("");
  useEffect(() => setDraft(toText(query ?? "")), [query]);
  const shown = attributes.filter((attribute) => attribute.get("type") !== "VECTOR").map(nameOf);
  return (
    <Card title="Query">
      <Form
        class="toolbar"
        onSubmit={() => goTo(linkTo("search", { index, query: fromText(draft) || "*" }))}
      >
        <Select
          label="Index"
          options={indexes}
          chosen={index}
          nameOf={toEscaped}
          onChoose={(index) => goTo(linkTo("search", { index }))}
        />
        <Input
          label="Query"
          placeholder="words  @tag:{value}  @number:[1 100]"
          value={draft}
          onInput={setDraft}
        />
        <Select
          label="Order"
          options={["", ...shown]}
          chosen={order}
          nameOf={(name) => (name ? `By ${toEscaped(name)}` : "By relevance")}
          onChoose={setOrder}
        />
        <Button label="Search" look="primary" />
      </Form>
      <div class="toolbar">
        {attributes.map((attribute) => (
          <Badge>
            <Text bytes={`@${nameOf(attribute)}`} /> {asBytes(attribute.get("type")).toLowerCase()}
          </Badge>
        ))}
      </div>
      {query === undefined ? (
        <Empty icon="search" title="Ask the index">
          <p>An empty query finds all documents.</p>
        </Empty>
      ) : (
        <Results
          key={`${query} ${order}`}
          index={index}
          query={query}
          order={order}
          shown={shown}
        />
      )}
    </Card>
  );
}

function Results({
  index,
  query,
  order,
  shown,
}: {
  index: Bytes;
  query: Bytes;
  order: Bytes;
  shown: Bytes[];
}): VNode {
  const client = useClient();
  const [start, setStart] = useState(0);
  const options = [
    "WITHSCORES",
    "RETURN",
    shown.length,
    ...shown,
    ...(order ? ["SORTBY", order] : []),
    "LIMIT",
    start,
    PAGE_RESULTS,
  ];
  const load = useLoad(
    async () => asMap(await client.call("FT.SEARCH", index, query, ...options, "DIALECT", 2)),
    [start],
  );
  const attributeColumn = (name: Bytes): Column<Fields> => ({
    title: <Text bytes={name} />,
    cell: (result) => {
      const value = asMap(result.get("extra_attributes")).get(name);
      return value !== undefined && <Text bytes={asBytes(value)} max={200} />;
    },
  });
  const columns: Column<Fields>[] = [
    { title: "Key", look: "tight", cell: (result) => <KeyLink name={asBytes(result.get("id"))} /> },
    ...shown.map(attributeColumn),
    figureColumn("Score", "score"),
  ];
  return (
    <Loaded load={load}>
      {(reply) => {
        const total = asNumber(reply.get("total_results"));
        const end = Math.min(total, start + PAGE_RESULTS);
        return (
          <>
            <Table
              columns={columns}
              rows={asList(reply.get("results")).map(asMap)}
              empty={<Empty title="No document matches" />}
            />
            <Pager
              onBack={start > 0 ? () => setStart(start - PAGE_RESULTS) : undefined}
              onNext={end < total ? () => setStart(end) : undefined}
            >
              {total > PAGE_RESULTS && `${formatNumber(start + 1)} to ${formatNumber(end)} of `}
              {formatCount(total, "result")}
            </Pager>
          </>
        );
      }}
    </Loaded>
  );
}
