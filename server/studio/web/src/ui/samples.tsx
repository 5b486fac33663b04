// A chart of replies that are lists of samples.

import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import uPlot from "uplot";
import { type Reply, asList, asNumber } from "../server/resp";
import { formatNumber } from "../text/format";
import { Chart } from "./chart";

export type Series = [label: string, samples: Reply[]];

function columnsOf([, samples]: Series): uPlot.AlignedData {
  const points = samples.map((sample) => asList(sample).map(asNumber));
  const finite = points
    .filter((point) => point.every(Number.isFinite))
    .sort((a, b) => a[0]! - b[0]!);
  return [finite.map((point) => point[0]!), finite.map((point) => point[1]!)];
}

export function SamplesChart({ series }: { series: Series[] }): VNode {
  const [times, ...values] = useMemo(() => uPlot.join(series.map(columnsOf)), [series]);
  const lines = series.map(([label], at) => ({ label, values: values[at] as number[] }));
  return <Chart times={times as number[]} lines={lines} format={formatNumber} />;
}
