// The page of tenants, and the studio as a tenant sees it.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { launch, visiting } from "./browser.js";
import { Server, eventually } from "./servers.js";

const place = {};

before(async () => {
  place.browser = await launch();
  place.server = await Server.start();
  await place.server.awaitReply("PING", /PONG/);
});

after(() => Promise.all([place.browser.close(), place.server.stop()]));

test(
  "a tenant is created, changed and erased",
  visiting(place, async (user, server) => {
    await user.open("tenants");
    await user.press("New tenant");
    await user.submit("Create", { Name: "shop", "Most data": "1mb" });
    await user.press("Edit", "shop");
    await user.submit("Save", { Connections: "7" });
    await user.sees(/0 of 7\s+0 B\s+0\s/);
    assert.match(server.cli("TENANT INFO shop"), /maxbytes\n1048576/);
    await user.press("Erase", "shop");
    await user.answer("Erase", { "Its name, to confirm": "other" });
    await user.sees("That is not its name.");
    await user.submit("Erase", { "Its name, to confirm": "shop" });
    await user.open("tenants?tab=erasures");
    await user.sees(/shop\s+erased/);
    server.cli("CONFIG SET key-policies default/card:*=redact");
    await user.open("tenants?tab=policies");
    await user.sees(/default\s+card:\*\s+redact/);
  }),
);

test(
  "a tenant's refusals of memory are counted, and the overview names the tenant",
  visiting(place, async (user, server) => {
    server.cli(
      "TENANT CREATE greedy",
      "ACL SETUSER eater on >secret namespace:greedy ~* +@all",
      "CONFIG SET request-max-memory 8mb",
    );
    await user.open("overview");
    await eventually(async () => {
      server.cli("AUTH eater secret", `EVAL "return #string.rep('x', 5e7)" 0`);
      assert.match(await user.textOf(), /The tenant greedy was refused memory/);
    });
    await user.open("tenants");
    await user.sees(/greedy\s+awake\s+[\d.]+ \w*B\s+0\s+0 B\s+[1-9]/, "tbody");
    server.cli("TENANT DROP greedy");
  }),
);

test(
  "nothing scrolls sideways in a narrow window",
  visiting(
    place,
    async (user, server) => {
      const name = "long".repeat(15);
      server.cli(
        `TENANT CREATE ${name}1 MAXBYTES 10gb MAXCLIENTS 500`,
        `TENANT CREATE ${name}2`,
        `TENANT ERASE ${name}2`,
        `CONFIG SET key-policies ${name}1/session:*=max-ttl:12h,max-size:1mb,redact`,
      );
      for (const [tab, text] of [
        ["usage", "0 of 500"],
        ["policies", "max-ttl"],
        ["erasures", `${name}2`],
      ]) {
        await user.open(`tenants?tab=${tab}`);
        await user.sees(text, ".table");
        const excess = await user.page
          .locator("html, main, .table")
          .evaluateAll((all) => all.map((it) => it.scrollWidth - it.clientWidth));
        assert.deepEqual(excess, [0, 0, 0], tab);
      }
    },
    { viewport: { width: 360, height: 700 } },
  ),
);

test(
  "a tenant's user sees only its own keys",
  visiting(place, async (user, server) => {
    server.cli(
      "SET of-server 1",
      "TENANT CREATE blog",
      "ACL SETUSER writer on >secret namespace:blog ~* +@all",
      "CONFIG SET requirepass other",
      "AUTH writer secret",
      "SET of-blog 1",
    );
    await user.open("overview");
    await user.logIn("writer", "secret");
    await user.sees("Commands");
    await user.open("keys");
    await user.sees("of-blog");
    assert.doesNotMatch(await user.textOf(), /of-server/);
    await user.open("tenants");
    await user.sees("Your user may not see this");
  }),
);
