import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { after, before, test } from "node:test";
import { Visitor, launch, visiting } from "./browser.js";
import { Server, eventually } from "./servers.js";

const place = {};
before(async () =>
  Object.assign(place, { browser: await launch(), server: await Server.demo("--idle") }),
);
after(() => Promise.all([place.browser.close(), place.server.stop()]));

test("the overview draws, warns, and outlasts a restart", async () => {
  const server = await Server.start();
  const user = await Visitor.of(place.browser, server);
  await user.open("overview");
  await eventually(async () => {
    server.cli("PING");
    assert.match(await user.textOf("[aria-label=Latency] header"), /p99\s+[\d.]+ [µm]s/);
  });
  assert.equal(await user.page.locator("canvas").count(), 6);
  server.cli("REPLICAOF 127.0.0.1 1");
  await user.sees("This replica has no link to its primary.");
  assert.doesNotMatch(await user.textOf(), /refuses writes/);
  server.cli("REPLICAOF NO ONE", "SET key value", "CONFIG SET min-replicas-to-write 1");
  await user.sees(/The server refuses writes\. .*replicas/);
  await server.halt();
  await user.sees("The server does not answer.");
  await server.launch(/the studio is served/);
  await user.sees(/Keys\s+1\s/, ".summary");
  await user.leave();
  await server.stop();
});

test(
  "the axis of clients has whole numbers",
  visiting(place, async (user) => {
    await user.page.addInitScript(() => {
      window.ticks = [];
      CanvasRenderingContext2D.prototype.fillText = function (text) {
        if (this.canvas.closest("[aria-label=Clients]")) ticks.push(text);
      };
    });
    await user.open("overview");
    await user.page.waitForFunction(() => ticks.includes("0"));
    assert.doesNotMatch(await user.page.evaluate(() => ticks.join(" ")), /\./);
  }),
);

test(
  "every tutorial runs by clicks, and leaves no key",
  visiting(place, async (user, server) => {
    await user.open("console");
    await user.sees("Tutorials");
    for (const tutorial of await user.page.locator("details").all()) {
      await tutorial.evaluate((details) => (details.open = true));
      for (const step of await tutorial.locator("li").all()) {
        const lines = (await step.locator("pre").innerText()).split("\n");
        await step.getByRole("button").click();
        if (/DROP/.test(lines[0])) await user.submit("Run");
        await user.sees(lines.at(-1), ".entry:last-child:has(.reply) .line");
      }
    }
    assert.equal(await user.textOf(".log .error"), "");
    await user.sees(/Steel hammer\s+29/, ".log table");
    await user.sees("Cyrus", ".log .reply");
    assert.equal(await user.page.locator(".log canvas").count(), 2);
    assert.equal(server.cli("KEYS {tutorial}*"), "");
  }),
);

test(
  "the console completes, helps, recalls, and forgets passwords",
  visiting(place, async (user) => {
    await user.open("console");
    const input = user.page.getByRole("combobox", { name: "Command" });
    await input.fill("getran");
    await user.sees("GETRANGE", "#completions");
    await input.press("Tab");
    await user.sees("GETRANGE key start end", ".help");
    await input.pressSequentially("greeting 0 6\n");
    await user.sees("Welcome", ".reply");
    await user.run("AUTH default hunter2");
    await input.press("ArrowUp");
    assert.equal(await input.inputValue(), "GETRANGE greeting 0 6");
    assert.doesNotMatch(await user.textOf(), /hunter2/);
    assert.match(await user.run('GET "open'), /quote is not closed/);
  }),
);

test(
  "the console asks first, keeps transactions whole, and stops what waits",
  visiting(place, async (user, server) => {
    await user.open("console");
    await user.enter("Command", "flushall");
    await user.submit("Cancel");
    await user.sees("Not sent.");
    assert.equal(server.cli("EXISTS greeting"), "1");

    await user.run("MULTI");
    server.cli("CLIENT KILL TYPE normal");
    assert.match(await user.run("SET outside 1"), /connection/);
    assert.equal(server.cli("EXISTS outside"), "0");

    await user.enter("Command", "BLPOP nothing 0");
    await server.awaitReply("INFO clients", /blocked_clients:1/);
    await user.press("Stop");
    await server.awaitReply("INFO clients", /blocked_clients:0/);

    await user.run("MULTI");
    await user.page.getByLabel("Database").selectOption("Database 1");
    await user.page.waitForTimeout(200);
    assert.match(await user.run("SET outside 1"), /Not sent/);

    await user.page.getByRole("combobox", { name: "Command" }).evaluate((input) => {
      const clipboardData = new DataTransfer();
      clipboardData.setData("text", "ECHO one\r\n\r\nECHO two\r\n");
      input.dispatchEvent(new ClipboardEvent("paste", { clipboardData, bubbles: true }));
    });
    await user.submit("Run");
    await user.sees(/one\ntwo$/, ".reply");

    await user.run("SELECT 2");
    await user.run("SET elsewhere 1");
    assert.equal(server.cli("SELECT 2", "DEL elsewhere"), "OK\n1");
  }),
);

test(
  "an index is queried, and a result leads to its key",
  visiting(place, async (user) => {
    await user.open("search?index=products");
    await user.sees(/products\s+ready\s+JSON product:\*\s+60/);
    await user.enter("Query", "brass @category:{measuring}");
    await user.sees("2 results");
    await user.page.getByRole("link", { name: "product:43" }).click();
    await user.sees("Brass ruler", ".document");
  }),
);

test(
  "the analysis finds the largest and the hottest keys",
  visiting(place, async (user, server) => {
    server.cli("SETRANGE huge:one 3000000 x");
    await user.open("analysis");
    await user.press("Analyse");
    await user.sees(new RegExp(`done\\s+${server.cli("DBSIZE")} keys`));
    await user.sees(/^huge:one/, "[aria-label=Keys] tbody");
    await user.sees(/customer:\s+400 keys/, "[aria-label=Prefixes]");

    await user.open("analysis?tab=hot");
    await user.press("Track");
    await user.sees("running");
    server.cli(...Array(300).fill("STRLEN greeting"), "DEL huge:one");
    await user.press("Stop");
    await user.sees(/^greeting/, "[aria-label='Keys by time'] tbody");
  }),
);

test(
  "an analysis is cancelled",
  visiting(place, async (user, server) => {
    server.cli("SELECT 5", `EVAL "for i = 1, 300000 do redis.call('SET', i, i) end" 0`);
    await user.open("analysis?db=5");
    await user.press("Analyse");
    await user.press("Cancel");
    await user.sees(/cancelled\s+(?!300,000)[\d,]+ keys/);
    server.cli("SELECT 5", "FLUSHDB");
  }),
);

test(
  "the slow log, clients and channels are shown",
  visiting(place, async (user, server) => {
    server.cli(`EVAL "for i = 1, 3000000 do end" 0 dawdling`);
    await user.open("analysis?tab=slow");
    await user.sees("dawdling");

    await user.open("analysis?tab=channels");
    await user.enter("Channels", "news:*");
    await user.sees("Waiting for messages");
    server.cli("PUBLISH news:today '<b>hot</b>'");
    await user.sees(/news:today\s+<b>hot<\/b>/);
    await user.open("analysis?tab=clients");
    await user.sees(/default\s+client\|list/);
    await server.awaitReply("PUBSUB NUMPAT", /^0$/);
  }),
);

test(
  "the topology has feeds, pipelines and checkpoints",
  visiting(place, async (user, server) => {
    await user.open("topology");
    await user.sees(/feeds:customers\s+customer:\*/);
    await user.press("Pause");
    await user.sees(/audit\s+paused\s+feeds:customers\s+feeds:audit/);
    await user.press("Take one");
    await user.submit("Take it");
    await server.awaitReply("INFO persistence", /rdb_saves:1/);
  }),
);

test(
  "no page is wider than a narrow window",
  visiting(
    place,
    async (user) => {
      for (const route of [
        "overview",
        "keys",
        "keys?key=orders",
        "console",
        "search?query=*",
        "analysis?tab=running",
        "analysis?tab=clients",
        "topology",
        "regions",
      ]) {
        await user.open(route);
        await user.page.locator("main .card:visible").first().waitFor();
        await user.page.waitForFunction(() => !document.querySelector(".skeleton"));
        const excess = await user.page
          .locator("main")
          .evaluate((main) => main.scrollWidth - innerWidth);
        assert.ok(excess <= 0, route);
      }
    },
    { viewport: { width: 360, height: 700 } },
  ),
);

test(
  "a key is reached by the keyboard alone",
  visiting(place, async (user) => {
    await user.open("keys?filter=config:");
    await user.sees("shop", ".tree");
    while ((await user.page.locator(".tree :focus").count()) === 0)
      await user.page.keyboard.press("Tab");
    for (const key of ["ArrowDown", "ArrowDown", "Enter"]) await user.page.keyboard.press(key);
    await user.sees('"currency": "EUR"');
  }),
);

test("any server of a cluster shows and edits the keys of all shards", async () => {
  const servers = await Server.cluster(2, 1);
  const keys = [..."abcdefgh"].map((letter) => `list:${letter}`);
  servers[0].cli(...keys.map((key) => `RPUSH ${key} old`));
  const replica = servers.find((server) => server.cli("ROLE").startsWith("slave"));
  const user = await Visitor.of(place.browser, replica);
  try {
    await user.open("topology");
    await user.sees(/8,192 slots[^]*8,192 slots/);
    await user.sees("replica, this server");
    await user.open("keys");
    await eventually(async () => {
      await user.page.locator(".browser footer button").evaluateAll((all) => all[0]?.click());
      assert.equal(await user.textOf(".browser footer"), "8 keys");
    });
    for (const key of keys) {
      await user.openKey(key);
      await user.press("Edit");
      await user.submit("Save", { Value: "new" });
      assert.equal(servers[0].cli(`LINDEX ${key} 0`), "new");
    }
  } finally {
    await Promise.all(servers.map((server) => server.stop()));
    await user.leave();
  }
});

test("the demo has every type, and leaves nothing behind", async () => {
  const { server } = place;
  const keys = server.cli("KEYS *").split("\n");
  assert.equal(new Set(server.cli(...keys.map((key) => `TYPE ${key}`)).split("\n")).size, 17);
  await server.halt();
  assert.deepEqual(readdirSync(server.directory), []);
});
