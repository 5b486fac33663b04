import type { VNode } from "preact";
import { Tabs } from "../../ui/parts";
import type { PageProps } from "../../ui/route";
import { Channels } from "./channels";
import { Clients } from "./clients";
import { HotKeys } from "./hot-keys";
import { Operations } from "./operations";
import { Sizes } from "./sizes";
import { SlowLog } from "./slow-log";

export function Analysis({ parameters }: PageProps): VNode {
  return (
    <Tabs
      chosen={parameters.tab}
      tabs={[
        { id: "sizes", title: "Largest keys", View: Sizes },
        { id: "hot", title: "Hot keys", View: HotKeys },
        { id: "slow", title: "Slow log", View: SlowLog },
        { id: "running", title: "Running", View: Operations },
        { id: "clients", title: "Clients", View: Clients },
        { id: "channels", title: "Channels", View: Channels },
      ]}
    />
  );
}
