import type { VNode } from "preact";

const circle = (x: number, y: number, radius: number): string =>
  `M${x - radius} ${y}a${radius} ${radius} 0 1 0 ${2 * radius} 0a${radius} ${radius} 0 1 0 ${-2 * radius} 0`;

const PATHS = {
  overview: "M2 11h3.5l2.5-7 4 12 2.5-5H18",
  keys: `${circle(6.5, 13.5, 3.5)}M9 11l8-8M14 6l2.5 2.5`,
  console: "M3 5l5 5-5 5M11 15h6",
  search: `${circle(9, 9, 5.5)}M13 13l4 4`,
  analysis: "M4 17v-6M10 17V3M16 17V8",
  topology: `${circle(10, 4.5, 2)}${circle(4, 15.5, 2)}${circle(16, 15.5, 2)}M9 6.5l-4 7M11 6.5l4 7`,
  regions: `${circle(10, 10, 7)}M3 10h14M10 3c-4 4-4 10 0 14M10 3c4 4 4 10 0 14`,
  tenants: "M3 3h5.5v5.5H3zM11.5 3H17v5.5h-5.5zM3 11.5h5.5V17H3zM11.5 11.5H17V17h-5.5z",
  erase: "M7 16.5L3 12.5l8.5-8.5 5.5 5.5-7 7zM7 8.5l5.5 5.5M10 16.5h7",
  add: "M10 4v12M4 10h12",
  edit: "M4 16l1-4 8-8 3 3-8 8zM11.5 5.5l3 3",
  remove: "M4 6h12M8 6V3.5h4V6M5.5 6l1 10.5h7l1-10.5",
  reload: "M16 10a6 6 0 1 1-2-4.5M14.5 2.5V6H11",
  clock: `${circle(10, 10, 7)}M10 6v4l2.5 2`,
  left: "M12 5l-5 5 5 5",
  right: "M8 5l5 5-5 5",
  down: "M5 8l5 5 5-5",
  play: "M6 4l10 6-10 6z",
  stop: "M5 5h10v10H5z",
  check: "M4 10.5l4 4 8-9",
  warning: "M10 3l8 14H2zM10 8.5v3.5M10 14.5v.01",
  lock: "M4.5 9h11v8h-11zM7 9V6a3 3 0 0 1 6 0v3",
  filter: "M3 5h14M6 10h8M8.5 15h3",
  theme: "M16.5 12A7 7 0 1 1 8 3.5 5.5 5.5 0 0 0 16.5 12z",
  leave: "M8 3.5H4v13h4M9 10h8M14 7l3 3-3 3",
  empty: "M3 11l2.5-7h9l2.5 7v5H3zM3 11h4l1 2h4l1-2h4",
};

export type IconName = keyof typeof PATHS;

export function Icon({ name }: { name: IconName }): VNode {
  return (
    <svg class="icon" viewBox="0 0 20 20" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
