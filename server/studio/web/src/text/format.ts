// Figures as people read them.

const exact = new Intl.NumberFormat("en", { maximumFractionDigits: 3 });
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const rounded = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });

export const formatNumber = (value: number): string =>
  (Math.abs(value) < 1 ? rounded : exact).format(value);

export const formatCompact = (value: number): string => compact.format(value);

export const formatPercent = (share: number): string => `${rounded.format(share * 100)} %`;

export function formatCount(count: number, one: string, many = `${one}s`): string {
  return `${exact.format(count)} ${count === 1 ? one : many}`;
}

/** Each unit comes with its size in the first. */
function scaled(value: number, units: [string, number][]): string {
  const [name, size] = units.findLast(([, size]) => value >= size) ?? units[0]!;
  return `${rounded.format(value / size)} ${name}`;
}

export function formatSize(bytes: number): string {
  const names = ["B", "KiB", "MiB", "GiB", "TiB"];
  return scaled(
    bytes,
    names.map((name, power) => [name, 1024 ** power]),
  );
}

export function formatMicroseconds(microseconds: number): string {
  return scaled(microseconds, [
    ["µs", 1],
    ["ms", 1e3],
    ["s", 1e6],
  ]);
}

/** In the largest unit of which there are about two or more. */
export function formatSeconds(seconds: number): string {
  const units: [string, number][] = [
    ["min", 60],
    ["h", 3600],
    ["days", 86_400],
  ];
  const [name, size] = units.findLast(([, size]) => seconds > 1.9 * size) ?? ["s", 1];
  return `${exact.format(Math.round(seconds / size))} ${name}`;
}

/** In the browser's time zone. */
export function formatTime(unixMs: number): string {
  const date = new Date(unixMs);
  return Number.isNaN(date.getTime()) ? "" : date.toLocaleString("sv");
}
