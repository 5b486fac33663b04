// The nodes and edges of an answer as a picture, and the properties of the selected one.

import type { ComponentChildren, VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { type Bytes, piecesOf } from "../../../text/bytes";
import { colorOf } from "../../../ui/chart";
import { Switch } from "../../../ui/parts";
import { Notice } from "../../../ui/states";
import { Table } from "../../../ui/table";
import { LongText, Text } from "../../../ui/text";
import type { Answer, Entity } from "./answer";
import { EDGES_MAX, type Link, NODES_MAX, type Point, distance, layOut } from "./layout";

const RADIUS = 14;
const MARGIN = 70;
const LANE_WIDTH = 44;
const CAPTION_LETTERS = 18;

export function Drawing({ answer }: { answer: Answer }): VNode {
  const { spots, links, isCut } = useMemo(() => layOut(answer), [answer]);
  const [selected, select] = useState<Entity>();
  const [size, setSize] = useState("Fit");
  const labels = [...new Set(spots.map(({ node }) => labelOf(node)))].filter(Boolean).sort();
  const toneOf = (label: Bytes): Record<string, string> => ({
    "--tone": `var(${label ? colorOf(labels.indexOf(label)) : "--muted"})`,
  });
  const [left, width] = extent(spots.map((spot) => spot.x));
  const [top, height] = extent(spots.map((spot) => spot.y));
  const isUnknown = spots.some((spot) => spot.node === selected && !spot.isReturned);
  return (
    <>
      {isCut && (
        <Notice tone="warn">
          Only a part is drawn: at most {NODES_MAX} nodes and {EDGES_MAX} edges.
        </Notice>
      )}
      <div class="toolbar">
        {labels.map((label) => (
          <span class="badge type" style={toneOf(label)}>
            <Text bytes={label} max={40} />
          </span>
        ))}
        <span class="grows" />
        <Switch label="Size" options={["Fit", "Full size"]} chosen={size} onChoose={setSize} />
      </div>
      <div class={size === "Fit" ? "drawing fits" : "drawing"}>
        <svg viewBox={`${left} ${top} ${width} ${height}`} width={width} height={height}>
          <marker id="arrow" markerUnits="userSpaceOnUse" orient="auto" overflow="visible">
            <path d="M1 0 -8 4V-4Z" />
          </marker>
          {links.map((link) => (
            <Selectable entity={link.edge} selected={selected} onSelect={select}>
              <Arrow link={link} />
            </Selectable>
          ))}
          {spots.map(({ node, x, y }) => (
            <Selectable entity={node} selected={selected} onSelect={select}>
              <circle cx={x} cy={y} r={RADIUS} style={toneOf(labelOf(node))} />
              <text x={x} y={y + RADIUS + 11}>
                {captionOf(node)}
              </text>
            </Selectable>
          ))}
        </svg>
      </div>
      {selected ? (
        <Properties entity={selected} isUnknown={isUnknown} />
      ) : (
        <small>Select a node or an edge to see its properties.</small>
      )}
    </>
  );
}

function Selectable(props: {
  entity: Entity;
  selected?: Entity;
  onSelect: (entity: Entity) => void;
  children: ComponentChildren;
}): VNode {
  const { entity, selected, onSelect, children } = props;
  const onKeyDown = (event: KeyboardEvent): void => {
    if (event.key !== "Enter" && event.key !== " ") return;
    event.preventDefault();
    onSelect(entity);
  };
  return (
    <g
      role="button"
      tabindex={0}
      aria-pressed={entity === selected}
      onClick={() => onSelect(entity)}
      onKeyDown={onKeyDown}
    >
      {children}
    </g>
  );
}

function Arrow({ link }: { link: Link }): VNode {
  const { path, middle, degrees } = link.from === link.to ? loop(link) : bow(link);
  return (
    <>
      <path d={path} marker-end="url(#arrow)" />
      <text transform={`translate(${middle.x} ${middle.y}) rotate(${degrees})`}>
        {shortened(labelOf(link.edge))}
      </text>
    </>
  );
}

function Properties({ entity, isUnknown }: { entity: Entity; isUnknown: boolean }): VNode {
  return (
    <section aria-label="Selection">
      <h3>
        {"source" in entity ? "Edge" : "Node"} {entity.id}{" "}
        {entity.labels.length > 0 && <Text bytes={`:${labelOf(entity)}`} />}
      </h3>
      <Table
        rows={[...entity.properties]}
        columns={[
          { title: "Property", cell: ([key]) => <Text bytes={key} /> },
          { title: "Value", cell: ([, value]) => <LongText bytes={value} /> },
        ]}
        empty={
          <small>{isUnknown ? "The query does not return this node." : "No properties."}</small>
        }
      />
    </section>
  );
}

interface Curve {
  path: string;
  /** Where its caption stands, and how that is turned. */
  middle: Point;
  degrees: number;
}

function loop({ from: { x, y }, lane }: Link): Curve {
  const reach = 50 + 20 * lane;
  const path = `M${x - 8} ${y - RADIUS}c${-reach} ${-reach} ${reach + 16} ${-reach} 16 0`;
  return { path, middle: { x, y: y - RADIUS - 0.75 * reach }, degrees: 0 };
}

/** Edges between the same nodes bend to either side in turn, whatever their direction. */
function bow({ edge, from, to, lane }: Link): Curve {
  const side = (-1) ** lane * (edge.source < edge.target ? 1 : -1);
  const bend = (side * Math.ceil(lane / 2) * LANE_WIDTH) / distance(from, to);
  const centre = between(from, to, 0.5);
  const control = { x: centre.x + bend * (from.y - to.y), y: centre.y + bend * (to.x - from.x) };
  const end = between(to, control, (RADIUS + 3) / distance(to, control));
  return {
    path: `M${from.x} ${from.y}Q${control.x} ${control.y} ${end.x} ${end.y}`,
    middle: between(centre, control, 0.5),
    degrees: (Math.atan((to.y - from.y) / (to.x - from.x)) * 180) / Math.PI,
  };
}

function between(from: Point, to: Point, share: number): Point {
  return { x: from.x + share * (to.x - from.x), y: from.y + share * (to.y - from.y) };
}

function extent(positions: number[]): [start: number, length: number] {
  const start = Math.min(...positions) - MARGIN;
  return [start, Math.max(...positions) + MARGIN - start];
}

const labelOf = (entity: Entity): Bytes => entity.labels.join(":");

function captionOf({ id, properties }: Entity): string {
  const [first] = properties.values();
  return shortened(properties.get("name") || properties.get("title") || first || `#${id}`);
}

function shortened(bytes: Bytes): string {
  // A letter has up to four bytes.
  const pieces = piecesOf(bytes.slice(0, 4 * CAPTION_LETTERS + 4));
  const letters = pieces.flatMap((piece) => [...piece.text]);
  return letters.slice(0, CAPTION_LETTERS).join("") + (letters.length > CAPTION_LETTERS ? "…" : "");
}
