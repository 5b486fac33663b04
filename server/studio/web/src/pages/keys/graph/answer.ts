// Runs a query, and decodes its compact reply. Only that form tells a node from a text like one.

import type { Client } from "../../../server/client";
import {
  type Reply,
  ReplyError,
  asBytes,
  asList,
  asNumber,
  asPairs,
  asWords,
} from "../../../server/resp";
import type { Bytes } from "../../../text/bytes";

const ROWS_MAX = 1000;

const TYPES = [
  ...["unknown", "null", "string", "integer", "boolean", "float", "list", "edge", "node"],
  ...["path", "map", "point", "vector", "datetime", "date", "time", "duration"],
];

export interface Entity {
  id: string;
  /** The labels of a node, or the type of an edge. */
  labels: Bytes[];
  properties: Map<Bytes, Bytes>;
}

export interface Edge extends Entity {
  source: string;
  target: string;
}

export interface Answer {
  columns: Bytes[];
  /** The first of `rowCount` rows. The nodes and edges are those within them. */
  rows: Bytes[][];
  rowCount: number;
  nodes: Map<string, Entity>;
  edges: Map<string, Edge>;
  statistics: Bytes[];
}

export const rowsOf = (reply?: Reply): Reply[] => asList(asList(reply)[1]);

export async function runQuery(
  client: Client,
  key: Bytes,
  query: Bytes,
  mayWrite: boolean,
): Promise<Answer> {
  const command = mayWrite ? "GRAPH.QUERY" : "GRAPH.RO_QUERY";
  // The names come last, since the query may add some.
  const [reply, ...names] = await client.callAll([
    [command, key, query, "--compact"],
    ...["labels", "relationshipTypes", "propertyKeys"].map((it) => [
      "GRAPH.RO_QUERY",
      key,
      `CALL db.${it}()`,
    ]),
  ]);
  const parts = asList(reply);
  const last = parts.at(-1);
  if (last instanceof ReplyError) throw last;
  const [labels = [], types = [], keys = []] = names.map((it) => asWords(rowsOf(it)));
  const decoder = new Decoder(labels, types, keys);
  const rows = rowsOf(reply);
  return {
    columns: parts.length > 1 ? asList(parts[0]).map((it) => asBytes(asList(it)[1])) : [],
    rows: rows.slice(0, ROWS_MAX).map((row) => asList(row).map((cell) => decoder.text(cell))),
    rowCount: rows.length,
    nodes: decoder.nodes,
    edges: decoder.edges,
    statistics: asWords(last).filter((line) => !line.startsWith("Cached")),
  };
}

/** Writes values as text, and collects the nodes and edges that it meets. */
class Decoder {
  readonly nodes = new Map<string, Entity>();
  readonly edges = new Map<string, Edge>();

  constructor(
    private labels: Bytes[],
    private types: Bytes[],
    private keys: Bytes[],
  ) {}

  text(cell?: Reply, isNested = false): Bytes {
    const [type, body] = asList(cell);
    const parts = asList(body);
    switch (TYPES[asNumber(type)]) {
      case "null":
        return "null";
      case "string":
        return isNested ? JSON.stringify(body) : asBytes(body);
      case "list":
        return `[${parts.map((part) => this.text(part, true)).join(", ")}]`;
      case "map":
        return this.map(asPairs(body));
      case "node":
        return this.node(parts);
      case "edge":
        return this.edge(parts);
      case "path":
        return this.path(parts);
      case "point":
        return `point(${asWords(body).join(", ")})`;
      case "vector":
        return `<${asWords(body).join(", ")}>`;
      case "datetime":
        return isoOf(body);
      case "date":
        return isoOf(body).replace(/T.*/, "");
      case "time":
        return isoOf(body).replace(/.*T/, "");
      case "duration":
        return `${asBytes(body)} s`;
      default:
        return asBytes(body);
    }
  }

  private map(pairs: [Bytes, Reply][]): Bytes {
    return `{${pairs.map(([key, cell]) => `${key}: ${this.text(cell, true)}`).join(", ")}}`;
  }

  private node([id, labels, properties]: Reply[]): Bytes {
    const names = asList(labels).map((label) => nameOf(label, this.labels));
    const [node, text] = this.entity(asBytes(id), names, properties);
    this.nodes.set(node.id, node);
    return `(${text})`;
  }

  private edge([id, type, source, target, properties]: Reply[]): Bytes {
    const [edge, text] = this.entity(asBytes(id), [nameOf(type, this.types)], properties);
    this.edges.set(edge.id, { ...edge, source: asBytes(source), target: asBytes(target) });
    return `[${text}]`;
  }

  private entity(id: string, labels: Bytes[], reply?: Reply): [Entity, Bytes] {
    const pairs = asList(reply)
      .map(asList)
      .map(([key, ...cell]): [Bytes, Reply] => [nameOf(key, this.keys), cell]);
    const properties = new Map(pairs.map(([key, cell]) => [key, this.text(cell)]));
    const words = [labels.map((label) => `:${label}`).join(""), pairs.length && this.map(pairs)];
    return [{ id, labels, properties }, words.filter(Boolean).join(" ")];
  }

  private path(parts: Reply[]): Bytes {
    const bodyOf = (cell: Reply): Reply[] => asList(asList(cell)[1]);
    const [nodes = [], edges = []] = parts.map((list) => bodyOf(list).map(bodyOf));
    const step = (node: Reply[], at: number): Bytes => {
      const edge = edges[at];
      if (!edge) return this.node(node);
      const isForward = edge[2] === node[0];
      return this.node(node) + (isForward ? `-${this.edge(edge)}->` : `<-${this.edge(edge)}-`);
    };
    return nodes.map(step).join("");
  }
}

const nameOf = (token: Reply | undefined, names: Bytes[]): Bytes => names[asNumber(token)] ?? "?";

function isoOf(seconds?: Reply): Bytes {
  return new Date(1000 * asNumber(seconds)).toJSON()?.replace(".000Z", "") ?? asBytes(seconds);
}
