import type { VNode } from "preact";
import { Tabs } from "../../ui/parts";
import type { PageProps } from "../../ui/route";
import { Erasures } from "./erasures";
import { Policies } from "./policies";
import { Usage } from "./usage";

export function Tenants({ parameters }: PageProps): VNode {
  return (
    <Tabs
      chosen={parameters.tab}
      tabs={[
        { id: "usage", title: "Usage", View: Usage },
        { id: "policies", title: "Policies", View: Policies },
        { id: "erasures", title: "Erasures", View: Erasures },
      ]}
    />
  );
}
