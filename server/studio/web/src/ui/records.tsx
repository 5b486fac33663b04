// Columns and facts for replies that are maps.

import { type Reply, asBytes, asNumber, asPairs } from "../server/resp";
import type { Bytes } from "../text/bytes";
import { formatNumber } from "../text/format";
import type { Fact } from "./parts";
import type { Column } from "./table";
import { Text } from "./text";

export type Fields = Map<Bytes, Reply>;

export function textColumn(title: string, name: string): Column<Fields> {
  return { title, cell: (fields) => <Text bytes={asBytes(fields.get(name))} /> };
}

export function figureColumn(title: string, name: string, format = formatNumber): Column<Fields> {
  const cell = (fields: Fields): string =>
    (fields.get(name) ?? null) === null ? "–" : format(asNumber(fields.get(name)));
  return { title, look: "figure", cell };
}

export function factsOf(reply: Reply): Fact[] {
  return asPairs(reply).map(([name, value]) => [
    name.charAt(0).toUpperCase() + name.slice(1),
    typeof value === "number" ? formatNumber(value) : <Text bytes={asBytes(value)} />,
  ]);
}
