// The viewer of time series: a chart above the samples.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Reply, asBytes, asList, asMap, asNumber, asPairs } from "../../server/resp";
import { useClient } from "../../ui/loading";
import { Badge, Switch } from "../../ui/parts";
import { SamplesChart, type Series } from "../../ui/samples";
import { Loaded } from "../../ui/states";
import { Text } from "../../ui/text";
import { SERIES } from "./collections";
import { Elements } from "./elements";
import { type ViewerProps, useRevised } from "./viewer";

const POINTS_MAX = 1000;

/** How far back from the last sample. Only the first has a cost that the series' size cannot raise. */
const SPANS_MS = new Map([
  ["Newest", 0],
  ["Hour", 3_600_000],
  ["Day", 86_400_000],
  ["All", Infinity],
]);

export function SeriesViewer(props: ViewerProps): VNode {
  const { name, revision } = props;
  const client = useClient();
  const [span, setSpan] = useState("Newest");
  const loadChart = async (): Promise<{ labels?: Reply; series: Series[] }> => {
    const info = asMap(await client.call("TS.INFO", name));
    const last = asNumber(info.get("lastTimestamp"));
    const first = Math.max(asNumber(info.get("firstTimestamp")), last - SPANS_MS.get(span)!);
    const bucketMs = Math.ceil((last - first + 1) / POINTS_MAX);
    const isAveraged = span !== "Newest";
    const command = isAveraged
      ? ["TS.RANGE", name, first, last, "AGGREGATION", "avg", bucketMs]
      : ["TS.REVRANGE", name, "-", "+", "COUNT", POINTS_MAX];
    const samples = asList(await client.call(...command));
    return { labels: info.get("labels"), series: [[isAveraged ? "Average" : "Value", samples]] };
  };
  const load = useRevised(loadChart, [span], revision);
  return (
    <>
      <div class="toolbar">
        <Switch label="Span" options={[...SPANS_MS.keys()]} chosen={span} onChoose={setSpan} />
        <span class="grows" />
        {asPairs(load.value?.labels).map(([label, value]) => (
          <Badge>
            <Text bytes={`${label}=${asBytes(value)}`} max={60} />
          </Badge>
        ))}
      </div>
      <Loaded load={load}>{({ series }) => <SamplesChart series={series} />}</Loaded>
      <Elements {...props} collection={SERIES} />
    </>
  );
}
