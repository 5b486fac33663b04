// Names with their share of a whole, the largest first.

import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import type { Bytes } from "../../text/bytes";
import { prefixPattern } from "../../text/filters";
import { Button, Card, Meter } from "../../ui/parts";
import { linkTo } from "../../ui/route";
import { Empty } from "../../ui/states";
import { Table } from "../../ui/table";
import { Text } from "../../ui/text";

const SHOWN_AT_FIRST = 10;

export interface Rank {
  name: ComponentChildren;
  note?: ComponentChildren;
  amount: number;
}

interface Props {
  title: string;
  ranks: Rank[];
  format: (amount: number) => string;
}

export function Ranking({ title, ranks, format }: Props): VNode {
  const [showsAll, setShowsAll] = useState(false);
  const tools = ranks.length > SHOWN_AT_FIRST && (
    <Button
      label={showsAll ? "Fewer" : `All ${ranks.length}`}
      onClick={() => setShowsAll(!showsAll)}
    />
  );
  return (
    <Card title={title} tools={tools}>
      <div class="headless">
        <Table<Rank>
          columns={[
            { title: "Name", cell: (rank) => rank.name },
            { title: "Note", look: "figure", cell: (rank) => <small>{rank.note}</small> },
            {
              title: "Share",
              look: "meter",
              cell: (rank) => (
                <Meter label="Share of the largest" share={rank.amount / ranks[0]!.amount} />
              ),
            },
            { title: "Amount", look: "figure", cell: (rank) => format(rank.amount) },
          ]}
          rows={showsAll ? ranks : ranks.slice(0, SHOWN_AT_FIRST)}
          empty={<Empty title="Nothing was found" />}
        />
      </div>
    </Card>
  );
}

export function PrefixLink({ prefix, database }: { prefix: Bytes; database: number }): VNode {
  if (prefix === "") return <span class="muted">no prefix</span>;
  return (
    <a href={linkTo("keys", { db: String(database), filter: prefixPattern(prefix) })}>
      <Text bytes={prefix} />
    </a>
  );
}
