// Lines over time.

import type { VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import { formatCompact, formatMicroseconds, formatSize, formatTime } from "../text/format";
import { themeEvents } from "./theme";

const HEIGHT = 210;
const COLORS = 6;
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, power) => 2 ** power);
const WHOLE_STEPS = Array.from({ length: 15 }, (_, power) =>
  [1, 2, 5].map((digit) => digit * 10 ** power),
).flat();

/** The distances that the ticks of an axis may have, by its format. */
const STEPS = new Map([
  [formatSize, POWERS_OF_TWO],
  [formatCompact, WHOLE_STEPS],
  [formatMicroseconds, WHOLE_STEPS],
]);

export interface Line {
  label: string;
  /** `null` leaves a gap. */
  values: (number | null)[];
}

interface Props {
  /** Unix milliseconds, ascending. */
  times: number[];
  lines: Line[];
  format: (value: number) => string;
  startsAtZero?: boolean;
}

function styleValue(name: string): string {
  return getComputedStyle(document.documentElement).getPropertyValue(name);
}

export const colorOf = (index: number): string => `--line-${index % COLORS}`;

function timeLabels(
  _: uPlot,
  ticks: number[],
  _axis: number,
  _space: number,
  stepMs: number,
): string[] {
  const [from, to] = stepMs < 60_000 ? [11, 19] : stepMs < 86_400_000 ? [11, 16] : [0, 10];
  return ticks.map((tick) => {
    const time = formatTime(tick);
    return time.endsWith("00:00:00") && from > 0 ? time.slice(5, 10) : time.slice(from, to);
  });
}

/** A value between two gaps makes no line, so it gets a dot. */
function lonePoints(plot: uPlot, series: number): number[] {
  const values = [null, ...plot.data[series]!, null];
  return values.flatMap((value, at) =>
    value !== null && values[at - 1] === null && values[at + 1] === null ? [at - 1] : [],
  );
}

function optionsOf({ lines, format, startsAtZero }: Props, width: number): uPlot.Options {
  const axis: uPlot.Axis = {
    stroke: () => styleValue("--muted"),
    font: `11px ${styleValue("--sans")}`,
    grid: { stroke: () => styleValue("--border"), width: 1 },
    ticks: { show: false },
  };
  // Away from the pointer, the legend shows the newest values.
  const shown =
    (show: (value: number) => string): uPlot.Series.Value =>
    (plot, value, series, index) => {
      const figure = index === null ? plot.data[series]?.at(-1) : value;
      return figure === null || figure === undefined ? "–" : show(figure);
    };
  const seriesOf = ({ label }: Line, index: number): uPlot.Series => ({
    label,
    width: 1.75,
    stroke: () => styleValue(colorOf(index)),
    fill: lines.length === 1 ? () => `${styleValue(colorOf(index))}1f` : undefined,
    points: { show: false, filter: lonePoints },
    value: shown(format),
  });
  const fromZero: uPlot.Range.Function = (_, _min, max) => [0, max > 0 ? max * 1.1 : 1];
  return {
    width,
    height: HEIGHT,
    ms: 1,
    legend: { markers: { stroke: (_, series) => `var(${colorOf(series - 1)})` } },
    cursor: { y: false, drag: { x: !startsAtZero } },
    scales: { y: startsAtZero ? { range: fromZero } : {} },
    axes: [
      { ...axis, grid: { show: false }, size: 28, space: 80, values: timeLabels },
      {
        ...axis,
        ...(STEPS.has(format) && { incrs: STEPS.get(format) }),
        size: 62,
        space: 36,
        values: (_, ticks) => ticks.map(format),
      },
    ],
    series: [{ label: "", value: shown(formatTime) }, ...lines.map(seriesOf)],
  };
}

export function Chart(props: Props): VNode {
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  const data: uPlot.AlignedData = [props.times, ...props.lines.map((line) => line.values)];
  useLayoutEffect(() => {
    const element = box.current!;
    const made = new uPlot(optionsOf(props, element.clientWidth), data, element);
    const observer = new ResizeObserver(() =>
      made.setSize({ width: element.clientWidth, height: HEIGHT }),
    );
    const redraw = (): void => made.redraw(false);
    observer.observe(element);
    themeEvents.addEventListener("change", redraw);
    plot.current = made;
    return () => {
      observer.disconnect();
      themeEvents.removeEventListener("change", redraw);
      made.destroy();
    };
  }, [props.lines.map((line) => line.label).join()]);
  useLayoutEffect(() => plot.current?.setData(data), [props.times]);
  return <div class="chart" ref={box} />;
}
