import type { ComponentChildren, VNode } from "preact";

export interface Column<Row> {
  title: ComponentChildren;
  /** A `figure` stands right, a `tight` column takes the least room, and `tools` does both. A narrow
   * window does without a `meter` or an `aside`. */
  look?: "figure" | "tight" | "tools" | "meter" | "aside";
  cell: (row: Row) => ComponentChildren;
}

interface Props<Row> {
  columns: Column<Row>[];
  rows: Row[];
  /** With it, the focus stays with its row when the rows change their order. */
  keyOf?: (row: Row) => string;
  /** Shown if there are no rows. */
  empty?: VNode;
  /** A narrow window wraps each row, with a title at each cell, instead of scrolling sideways. */
  stacks?: boolean;
}

export function Table<Row>({ columns, rows, keyOf, empty, stacks }: Props<Row>): VNode {
  if (rows.length === 0 && empty) return empty;
  return (
    <div class={stacks ? "table stacks" : "table"}>
      <table>
        <thead>
          <tr>
            {columns.map(({ title, look }) => (
              <th class={look} scope="col">
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={keyOf?.(row)}>
              {columns.map(({ title, cell, look }) => (
                <td
                  class={look}
                  data-title={stacks && typeof title === "string" ? title : undefined}
                >
                  {cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
