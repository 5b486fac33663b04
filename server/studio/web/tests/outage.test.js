// The studio on a cluster that has lost a shard.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Visitor, launch } from "./browser.js";
import { Server, eventually } from "./servers.js";

test("the keys of the other shards stay in reach, and those of the lost one fail soon", async () => {
  const servers = await Server.cluster(3, 0);
  const browser = await launch();
  try {
    const keys = Array.from({ length: 40 }, (_, key) => String(key));
    servers[0].cli(...keys.map((key) => `SET ${key} value`));
    servers.forEach((server) => server.cli("CONFIG SET cluster-require-full-coverage no"));
    // The first cursor would have the slot of this key.
    const lost = servers.find((server) => server.cli("KEYS 0") === "0");
    const keysLeft = keys.length - Number(lost.cli("DBSIZE"));
    const survivor = servers.find((server) => server !== lost);
    lost.process.kill("SIGKILL");
    await survivor.awaitReply("CLUSTER INFO", /cluster_slots_fail:[1-9]/);

    const user = await Visitor.of(browser, survivor);
    await user.open("keys");
    await user.sees("Their keys are missing");
    await eventually(async () => {
      await user.page.locator(".browser footer button").evaluateAll((all) => all[0]?.click());
      assert.equal(await user.textOf(".browser footer"), `${keysLeft} keys`);
    });
    await user.open("keys?key=0");
    await eventually(async () => assert.match(await user.textOf(), /CLUSTERDOWN/), 12);
    await user.leave();
  } finally {
    await Promise.all([browser.close(), ...servers.map((server) => server.stop())]);
  }
});
