// The overview's warnings of what is full.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Visitor, launch, visiting } from "./browser.js";
import { Server, eventually } from "./servers.js";

const place = {};

before(async () => {
  place.browser = await launch();
  place.server = await Server.start();
  await place.server.awaitReply("PING", /PONG/);
});

after(() => Promise.all([place.browser.close(), place.server.stop()]));

test(
  "a full tenant is named, unless it evicts or has no quota",
  visiting(place, async (user, server) => {
    const quotas = {
      shop: "MAXBYTES 10kb",
      cache: "MAXBYTES 10kb EVICTION volatile-lru",
      free: "",
    };
    for (const [name, quota] of Object.entries(quotas)) {
      server.cli(
        `TENANT CREATE ${name} ${quota}`,
        `ACL SETUSER ${name} on >secret namespace:${name} ~* +@all`,
        `AUTH ${name} secret`,
        `SET key ${"x".repeat(20_000)}`,
      );
    }
    await user.open("overview");
    await user.sees("The tenant shop is full.");
    assert.doesNotMatch(await user.textOf(), /tenant (cache|free)/);
  }),
);

test(
  "a feed that refuses writes or drops unread entries is named as text",
  visiting(place, async (user, server) => {
    server.cli(
      "CDC.CREATE <b>strict</b> PREFIX a: MAXLEN 10 ONFULL REFUSE",
      "CDC.CREATE lossy PREFIX b: MAXLEN 10",
      "XGROUP CREATE lossy readers 0",
      "CDC.CREATE groupless PREFIX b: MAXLEN 10",
      "CDC.CREATE roomy",
      ...Array.from({ length: 300 }, (_, at) => [`SET a:${at} 1`, `SET b:${at} 1`]).flat(),
    );
    await user.open("overview");
    await user.sees("The feed <b>strict</b> has refused writes.");
    await user.sees("The feed lossy has dropped entries.");
    assert.doesNotMatch(await user.textOf(), /groupless|roomy/);
  }),
);

test(
  "requests that are refused memory are a warning",
  visiting(place, async (user, server) => {
    server.cli("CONFIG SET request-max-memory 8mb");
    await user.open("overview");
    await user.sees("Commands a second");
    assert.doesNotMatch(await user.textOf(), /refused memory/);
    assert.match(server.cli(`EVAL "return #string.rep('x', 5e7)" 0`), /OOM/);
    await user.sees("Requests were refused memory.");
  }),
);

test(
  "a user who may not ask the tenants and the feeds has an overview without them",
  visiting(place, async (user, server) => {
    server.cli("ACL SETUSER viewer on >secret +info", "CONFIG SET requirepass other");
    server.password = "other";
    await user.open("overview");
    await user.logIn("viewer", "secret");
    await server.awaitReply("ACL LOG", /tenant\|list/);
    await user.sees("Commands a second");
    assert.doesNotMatch(await user.textOf(), /NOPERM|The (tenant|feed)/);
  }),
);

test("a log that no longer reaches back to a region is a warning", async () => {
  const eu = await Server.start("--region", "eu", "--region-log-size", "1mb");
  const us = await Server.start("--region", "us");
  try {
    const user = await Visitor.of(place.browser, eu);
    await eu.awaitReply(`REGION ADD 127.0.0.1 ${us.port}`, /OK/);
    await eu.awaitReply("INFO regions", /state=online/);
    eu.cli("REGION PAUSE us", "SET small 1");
    await user.open("overview");
    await user.sees("The region us is paused.");
    assert.doesNotMatch(await user.textOf(), /is full/);
    await eventually(async () => {
      eu.cli(`SET large ${Math.random()}${"x".repeat(200_000)}`);
      assert.match(await user.textOf(), /The log for the region us is full/);
    });
    eu.cli(`MSET ${Array.from({ length: 1000 }, (_, number) => `key${number} v`).join(" ")}`);
    eu.cli("CONFIG SET maxmemory 100kb");
    await user.sees("The metadata of shared keys is full.");
    await user.leave();
  } finally {
    await Promise.all([eu.stop(), us.stop()]);
  }
});
