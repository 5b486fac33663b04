import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { launch, visiting } from "./browser.js";
import { Server } from "./servers.js";

const place = {};
before(async () => Object.assign(place, { browser: await launch(), server: await Server.start() }));
after(() => Promise.all([place.browser.close(), place.server.stop()]));

async function run(user, query) {
  await user.page.getByLabel("Query").fill(query);
  await user.press("Run");
}

const drawn = (user, shape) => user.page.locator(`.drawing g ${shape}`);

test(
  "a graph is drawn and listed, and its text stays text",
  visiting(place, async (user, server) => {
    const markup = "<img src=x onerror=alert(1)>";
    const path = `(:Person {name: 'Zoë'})-[:KNOWS {since: 2019}]->(:\`<b>\` {name: '${markup}'})`;
    server.cli(`GRAPH.QUERY people "CREATE ${path}"`);
    await user.openKey("people");
    await user.sees(/Nodes\s+2\s+Edges\s+1\s+Labels\s+2\s+Edge types\s+1/, ".facts");
    await drawn(user, "text").getByText("KNOWS").click();
    await user.sees(/since\s+2019/, "[aria-label=Selection]");
    await user.page.getByRole("button", { name: "<img" }).press("Enter");
    await user.sees(markup, "[aria-label=Selection]");
    assert.equal(await user.page.locator(".detail :is(img, b)").count(), 0);
    const colors = await drawn(user, "circle").evaluateAll((all) =>
      all.map((it) => getComputedStyle(it).fill),
    );
    assert.equal(new Set(colors).size, 2);
    await user.press("Table");
    await run(
      user,
      "MATCH p = ()<--() RETURN p, {a: [9007199254740993, null]}, date('2020-02-03')",
    );
    await user.sees(')<-[:KNOWS {since: 2019}]-(:Person {name: "Zoë"})', "td");
    await user.sees("{a: [9007199254740993, null]}\n2020-02-03", "td");
  }),
);

test(
  "a query writes only if it may, and only once",
  visiting(place, async (user, server) => {
    await user.open("keys");
    await user.press("New key");
    await user.answer("Graph");
    await user.submit("Create", { Key: "new", Cypher: "CREATE ()" });
    await run(user, "CREATE ()");
    await user.sees(/read.only/, "[role=alert]");
    await user.press("May write");
    await user.press("Run");
    await user.sees(/Nodes\s+2\s/, ".facts");
    server.cli('GRAPH.QUERY new "CREATE ()"');
    await user.press("Reload");
    await user.sees(/Nodes\s+3\s/, ".facts");
    await user.sees("Nodes created: 1");
    assert.match(server.cli('GRAPH.QUERY new "MATCH (n) RETURN count(n)"'), /^3$/m);
  }),
);

test(
  "a large answer is drawn in part",
  visiting(place, async (user, server) => {
    server.cli(
      'GRAPH.QUERY large "UNWIND range(1, 200) AS i CREATE (a) WITH a UNWIND range(1, 6) AS j CREATE (a)-[:R]->(a)"',
    );
    await user.openKey("large");
    await run(user, "MATCH ()-[e]->() RETURN e");
    await user.sees("The first 1,000 of 1,200 rows");
    await user.sees("Only a part is drawn");
    assert.equal(await drawn(user, "circle").count(), 150);
    assert.equal(await drawn(user, "path").count(), 400);
  }),
);
