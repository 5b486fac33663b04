import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { PageProps } from "../../ui/route";
import { Empty } from "../../ui/states";
import { Browser } from "./browser";
import { Detail } from "./detail";

export function Keys({ parameters }: PageProps): VNode {
  const [revision, setRevision] = useState(0);
  const relist = (): void => setRevision((last) => last + 1);
  const { key } = parameters;
  return (
    <div class={key === undefined ? "split" : "split has-detail"}>
      <Browser parameters={parameters} revision={revision} onChange={relist} />
      <section class="card detail" aria-label="Value">
        {key === undefined ? (
          <Empty icon="keys" title="Choose a key">
            <p>Its value appears here, a page at a time.</p>
          </Empty>
        ) : (
          <Detail key={key} name={key} onListChange={relist} />
        )}
      </section>
    </div>
  );
}
