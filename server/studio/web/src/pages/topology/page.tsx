import type { VNode } from "preact";
import { Figures } from "../../server/info";
import { useLoad, useServer } from "../../ui/loading";
import { Archive, Checkpoints } from "./backups";
import { Feeds, Pipelines } from "./feeds";
import { Replication } from "./replication";
import { Shards } from "./shards";

export function Topology(): VNode {
  const { client, isCluster } = useServer();
  const info = useLoad(
    async () => Figures.ofInfo(await client.call("INFO", "replication", "persistence")),
    [],
    2000,
  );
  return (
    <>
      {isCluster && <Shards />}
      <Replication load={info} />
      <Feeds />
      <Pipelines />
      <div class="grid wide">
        <Checkpoints load={info} />
        <Archive load={info} />
      </div>
    </>
  );
}
