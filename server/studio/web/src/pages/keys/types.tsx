// The types of keys, by the names that TYPE gives them.

import type { VNode } from "preact";
import type { Bytes } from "../../text/bytes";
import { colorOf } from "../../ui/chart";
import { Icon } from "../../ui/icons";
import * as collections from "./collections";
import { DocumentViewer } from "./document";
import { type Collection, Elements } from "./elements";
import { GraphViewer } from "./graph/viewer";
import { SeriesViewer } from "./series";
import * as sketches from "./sketches";
import { StreamViewer } from "./stream";
import { StringViewer } from "./string";
import type { ViewerProps, Writing } from "./viewer";

export interface KeyType {
  name: string;
  View: (props: ViewerProps) => VNode;
  /** How a key of the type comes into being. */
  creation: Writing;
}

function ofCollection(name: string, collection: Collection): KeyType {
  return {
    name,
    View: (props) => <Elements {...props} collection={collection} />,
    creation: collection.adding,
  };
}

function ofSketch(name: string, sketch: sketches.Sketch): KeyType {
  return {
    name,
    View: (props) => <sketches.SketchViewer {...props} sketch={sketch} />,
    creation: sketch.creation ?? sketch.adding,
  };
}

export const TYPES = new Map<Bytes, KeyType>([
  [
    "string",
    {
      name: "String",
      View: StringViewer,
      creation: {
        fields: [{ label: "Value", kind: "lines" }],
        command: (key, value) => ["SET", key, value],
      },
    },
  ],
  ["hash", ofCollection("Hash", collections.HASH)],
  ["list", ofCollection("List", collections.LIST)],
  ["set", ofCollection("Set", collections.SET)],
  ["zset", ofCollection("Sorted set", collections.SORTED_SET)],
  ["stream", { name: "Stream", View: StreamViewer, creation: collections.STREAM.adding }],
  ["array", ofCollection("Array", collections.ARRAY)],
  [
    "ReJSON-RL",
    {
      name: "JSON",
      View: DocumentViewer,
      creation: {
        fields: [{ label: "JSON", kind: "lines", initial: "{}" }],
        command: (key, json) => ["JSON.SET", key, "$", json],
      },
    },
  ],
  ["TSDB-TYPE", { name: "Time series", View: SeriesViewer, creation: collections.SERIES.adding }],
  ["vectorset", ofCollection("Vector set", collections.VECTOR_SET)],
  ["MBbloom--", ofSketch("Bloom filter", sketches.BLOOM)],
  ["MBbloomCF", ofSketch("Cuckoo filter", sketches.CUCKOO)],
  ["CMSk-TYPE", ofSketch("Count-min", sketches.COUNT_MIN)],
  ["TopK-TYPE", ofSketch("Top-k", sketches.TOP_K)],
  ["TDIS-TYPE", ofSketch("t-digest", sketches.T_DIGEST)],
  ["trietype0", ofSketch("Suggestions", sketches.SUGGESTIONS)],
  [
    "graphdata",
    {
      name: "Graph",
      View: GraphViewer,
      creation: {
        fields: [{ label: "Cypher", kind: "lines", initial: "CREATE (:Person {name: 'Ann'})" }],
        command: (key, query) => ["GRAPH.QUERY", key, query],
      },
    },
  ],
]);

export function TypeBadge({ type }: { type?: Bytes }): VNode | null {
  if (type === undefined) return null;
  if (type === "locked")
    return (
      <span class="muted" title="Your user may not read this key">
        <Icon name="lock" />
      </span>
    );
  const color = colorOf(Math.max(0, [...TYPES.keys()].indexOf(type)));
  return (
    <span class="badge type" style={{ "--tone": `var(${color})` }}>
      {TYPES.get(type)?.name ?? type}
    </span>
  );
}
