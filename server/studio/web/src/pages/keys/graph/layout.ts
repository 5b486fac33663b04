// Places the nodes of an answer by forces. The same answer always gets the same picture.

import type { Answer, Edge, Entity } from "./answer";

/** A step takes time by the square of this. */
export const NODES_MAX = 150;
export const EDGES_MAX = 400;

const STEPS = 250;
const SPACING = 95;
const GOLDEN_ANGLE = 2.4;

export interface Point {
  x: number;
  y: number;
}

export interface Spot extends Point {
  node: Entity;
  /** False for the end of an edge, of which the answer has only the ID. */
  isReturned: boolean;
  force: Point;
}

export interface Link {
  edge: Edge;
  from: Spot;
  to: Spot;
  /** How many earlier edges join the same two nodes. */
  lane: number;
}

export interface Layout {
  spots: Spot[];
  links: Link[];
  isCut: boolean;
}

export function layOut(answer: Answer): Layout {
  const layout = choose(answer);
  for (let left = STEPS; left > 0; left--) step(layout, (SPACING * left) / STEPS);
  return layout;
}

function choose({ nodes, edges }: Answer): Layout {
  const ends = [...edges.values()].flatMap((edge) => [edge.source, edge.target]);
  const ids = [...new Set([...nodes.keys(), ...ends])];
  const spots = new Map<string, Spot>();
  for (const [at, id] of ids.slice(0, NODES_MAX).entries()) {
    spots.set(id, {
      node: nodes.get(id) ?? { id, labels: [], properties: new Map() },
      isReturned: nodes.has(id),
      x: SPACING * Math.sqrt(at) * Math.cos(at * GOLDEN_ANGLE),
      y: SPACING * Math.sqrt(at) * Math.sin(at * GOLDEN_ANGLE),
      force: { x: 0, y: 0 },
    });
  }
  const links: Link[] = [];
  const lanes = new Map<string, number>();
  for (const edge of edges.values()) {
    const from = spots.get(edge.source);
    const to = spots.get(edge.target);
    if (!from || !to || links.length === EDGES_MAX) continue;
    const pair = [edge.source, edge.target].sort().join();
    const lane = lanes.get(pair) ?? 0;
    lanes.set(pair, lane + 1);
    links.push({ edge, from, to, lane });
  }
  const isCut = ids.length > NODES_MAX || links.length < edges.size;
  return { spots: [...spots.values()], links, isCut };
}

export function distance(one: Point, other: Point): number {
  return Math.max(1, Math.sqrt((one.x - other.x) ** 2 + (one.y - other.y) ** 2));
}

/** As Fruchterman and Reingold do, with a pull to the centre that makes the picture wide. */
function step({ spots, links }: Layout, moveMax: number): void {
  for (const spot of spots) {
    spot.force = { x: -0.5 * spot.x, y: -1.1 * spot.y };
    for (const other of spots) pull(spot, other, -((SPACING / distance(spot, other)) ** 2));
  }
  for (const { from, to } of links.filter((link) => link.lane === 0)) {
    const strength = distance(from, to) / SPACING / 2;
    pull(from, to, strength);
    pull(to, from, strength);
  }
  for (const spot of spots) {
    const share = Math.min(0.2, moveMax / Math.hypot(spot.force.x, spot.force.y));
    spot.x += share * spot.force.x;
    spot.y += share * spot.force.y;
  }
}

function pull(spot: Spot, towards: Point, strength: number): void {
  spot.force.x += strength * (towards.x - spot.x);
  spot.force.y += strength * (towards.y - spot.y);
}
