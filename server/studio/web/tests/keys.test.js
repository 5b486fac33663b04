import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { launch, visiting } from "./browser.js";
import { Server } from "./servers.js";

const place = {};
before(async () => Object.assign(place, { browser: await launch(), server: await Server.start() }));
after(() => Promise.all([place.browser.close(), place.server.stop()]));

async function create(user, type, key, fields) {
  await user.open("keys");
  await user.press("New key");
  await user.answer(type);
  await user.submit("Create", { Key: key, ...fields });
  await user.sees(type, ".about");
}

const COLLECTIONS = [
  {
    type: "Hash",
    first: { Field: "one", Value: "1" },
    second: { Field: "two", Value: "2" },
    edit: { Value: "new" },
    read: "HGETALL",
    left: "two\nnew",
  },
  {
    type: "List",
    first: { Value: "one" },
    second: { Value: "two" },
    edit: { Value: "new" },
    read: "LRANGE",
    range: "0 -1",
    left: "new",
  },
  {
    type: "Set",
    first: { Member: "one" },
    second: { Member: "two" },
    read: "SMEMBERS",
    left: "two",
  },
  {
    type: "Sorted set",
    first: { Member: "one" },
    second: { Member: "two" },
    edit: { Score: "-inf" },
    read: "ZRANGE",
    range: "0 -1 WITHSCORES",
    left: "two\n-inf",
  },
  {
    type: "Array",
    first: { Index: "3", Value: "one" },
    second: { Index: "9007199254740993", Value: "two" },
    edit: { Value: "new" },
    read: "ARSCAN",
    range: "0 9007199254740999",
    left: "9007199254740993\nnew",
  },
  {
    type: "Stream",
    first: { "Fields and values": "one 1" },
    second: { "Fields and values": 'two "a b"' },
    read: "XRANGE",
    range: "- +",
    left: /^\d+-\d\ntwo\na b$/,
  },
  {
    type: "Time series",
    names: ["1111", "2222"],
    first: { Timestamp: "1111", Value: "1" },
    second: { Timestamp: "2222", Value: "2" },
    edit: { Value: "7.5" },
    read: "TS.RANGE",
    range: "- +",
    left: "2222\n7.5",
  },
  {
    type: "Vector set",
    first: { Element: "one", Vector: "1 0" },
    second: { Element: "two", Vector: "[0, 1]" },
    edit: { "Attributes as JSON": '{"a":1}' },
    read: "VGETATTR",
    range: "two",
    left: '{"a":1}',
  },
];

for (const {
  type,
  names = ["one", "two"],
  first,
  second,
  edit,
  read,
  range = "",
  left,
} of COLLECTIONS) {
  test(
    `${type}: elements are added, edited and removed`,
    visiting(place, async (user, server) => {
      const key = `edited:${read}`;
      await create(user, type, key, first);
      await user.press("Add");
      await user.submit("Add", second);
      await user.sees(/^2 /, ".pager");
      if (edit) {
        await user.press("Edit", names[1]);
        await user.submit("Save", edit);
      }
      await user.press("Remove", names[0]);
      await user.submit("Remove");
      await user.sees(/^1 /, ".pager");
      const reply = server.cli(`${read} ${key} ${range}`);
      (left instanceof RegExp ? assert.match : assert.equal)(reply, left);
    }),
  );
}

const SKETCHES = [
  ["Bloom filter", { Item: "1" }, "Test an item", "probably present"],
  ["Cuckoo filter", { Item: "1" }, "Test an item", "probably present"],
  ["Count-min", {}, "Count an item", /42\s+1/],
  ["Top-k", {}, "Test an item", /42\s+among the top/],
  ["t-digest", {}, "Rank a value", "50 %"],
  ["Suggestions", { Item: "1" }, "Complete a prefix", /42\s+\d/],
];

for (const [type, fields, prompt, answer] of SKETCHES) {
  test(
    `${type}: an item is added and found`,
    visiting(place, async (user) => {
      await create(user, type, `sketch:${type}`, fields);
      await user.press("Add");
      await user.submit("Add", { Item: "42" });
      await user.enter(prompt, "42");
      await user.sees(answer, ".detail table");
    }),
  );
}

test(
  "a string is edited, expires, and is renamed and deleted",
  visiting(place, async (user, server) => {
    await create(user, "String", "note", { Value: '{"id":12345678901234567890}' });
    await user.sees('"id": 12345678901234567890', ".value");
    await user.press("Hex");
    await user.sees("00000000  7b 22 69 64", ".value");
    await user.press("Expiry");
    await user.submit("Save", { "Seconds from now": "7200" });
    await user.sees("Expires in 2 h");
    await user.press("Edit");
    await user.submit("Save", { Value: "Grüße\nzwei" });
    assert.match(server.cli("GET note", "TTL note"), /^Grüße\nzwei\n7\d\d\d$/);

    server.cli("SET taken precious");
    await user.press("Rename");
    await user.answer("Rename", { "New name": "taken" });
    await user.sees("exists already", "dialog");
    await user.submit("Rename", { "New name": "memo" });
    await user.sees("memo", ".detail h2");
    await user.press("Delete the key");
    await user.submit("Cancel");
    assert.equal(server.cli("EXISTS memo", "GET taken"), "1\nprecious");
    await user.press("Delete the key");
    await user.submit("Delete");
    assert.equal(server.cli("EXISTS memo note"), "0");
  }),
);

test(
  "an edit does not overwrite what another client has written",
  visiting(place, async (user, server) => {
    server.cli("SET raced:string old", "RPUSH raced:list old", "HSET raced:hash field old");
    const races = {
      string: "SET raced:string theirs",
      list: "LPUSH raced:list theirs",
      hash: "HSET raced:hash field theirs",
    };
    for (const [type, write] of Object.entries(races)) {
      await user.openKey(`raced:${type}`);
      await user.press("Edit");
      server.cli(write);
      await user.answer("Save", { Value: "mine" });
      await user.sees("has changed meanwhile", "dialog");
      await user.submit("Cancel");
    }
    await user.press("New key");
    await user.answer("String");
    await user.answer("Create", { Key: "raced:hash" });
    await user.sees("exists already", "dialog");
    assert.equal(
      server.cli("GET raced:string", "LRANGE raced:list 0 -1", "HVALS raced:hash"),
      "theirs\ntheirs\nold\ntheirs",
    );
  }),
);

test(
  "a document is edited as a tree",
  visiting(place, async (user, server) => {
    await create(user, "JSON", "document", {
      JSON: '{"list":[1],"a\\"b.c":"odd","gone\\n":null,"big":9007199254740993}',
    });
    await user.sees("9007199254740993", ".document");
    await user.press("Add", "list");
    await user.submit("Add", { JSON: '{"deep":true}' });
    await user.press("Edit", "odd");
    await user.submit("Save", { JSON: '"even"' });
    await user.press("Remove", "gone");
    await user.submit("Remove");
    await user.press("Add", "$");
    await user.submit("Add", { Name: "größe", JSON: "2" });
    await user.sees("größe", ".document");
    assert.equal(
      server.cli("JSON.GET document"),
      '{"list":[1,{"deep":true}],"a\\"b.c":"even","big":9007199254740993,"größe":2}',
    );
  }),
);

test(
  "a document's element is not removed in place of another",
  visiting(place, async (user, server) => {
    server.cli(`JSON.SET shifted $ '["first","second"]'`);
    await user.openKey("shifted");
    await user.press("Remove", "first");
    await user.sees("first", "dialog");
    server.cli(`JSON.ARRINSERT shifted $ 0 '"theirs"'`);
    await user.answer("Remove");
    await user.sees("has changed meanwhile", "dialog");
    assert.equal(server.cli("JSON.ARRLEN shifted $"), "3");
  }),
);

test(
  "filters take backslashes, and a long element can be read to its end",
  visiting(place, async (user, server) => {
    server.cli("SELECT 6", `SADD 'App\\Models' ${"x".repeat(1000)}end`, "SET a[1] 1", "SET a1 1");
    await user.open("keys?db=6");
    await user.enter("Filter", "a\\[1\\]*");
    await user.sees(/^a\[1\]\s+String$/, ".tree");
    await user.enter("Filter", "App\\Mod");
    await user.page.locator(".tree a", { hasText: "App" }).click();
    await user.press("Show more");
    await user.sees("xend");
  }),
);

test(
  "a stream's groups are made and shown with what is pending",
  visiting(place, async (user, server) => {
    server.cli("XADD jobs 1-1 a b", "XADD jobs 2-1 a b");
    await user.openKey("jobs");
    await user.press("Groups");
    await user.press("New group");
    await user.submit("Create", { Name: "billing", "After ID": "0" });
    server.cli("XREADGROUP GROUP billing worker-1 STREAMS jobs >");
    await user.press("Consumers");
    await user.press("Acknowledge", "1-1");
    await user.submit("Acknowledge");
    assert.equal(server.cli("XPENDING jobs billing"), "1\n2-1\n2-1\nworker-1\n1");
  }),
);

test(
  "large keys and many keys are read a page at a time",
  visiting(place, async (user, server) => {
    const fill =
      "redis.call('SET', 'many:' .. i, i) redis.call('RPUSH', 'long:list', 'e' .. i) redis.call('HSET', 'long:hash', 'f' .. i, i)";
    server.cli(
      "SELECT 3",
      `EVAL "for i = 0, 9999 do ${fill} end" 0`,
      "SETRANGE long:string 5000000 end",
    );
    const sentBytes = () =>
      Number(/total_net_output_bytes:(\d+)/.exec(server.cli("INFO stats"))[1]);
    const start = sentBytes();
    await user.open("keys?db=3&key=long:list");
    await user.sees(/^\d,\d\d\d keys so far/, ".browser footer");
    await user.press("Next page");
    await user.sees(/^50\s+e50\s/, ".detail tbody");
    await user.enter("From index", "9999");
    await user.sees(/^9999\s+e9999\s*$/, ".detail tbody");
    await user.open("keys?db=3&key=long:hash");
    await user.sees("10,000 fields · page 1");
    await user.open("keys?db=3&key=long:string");
    await user.sees("0 to 65,536 of 5,000,003 bytes");
    // Each of the four, read whole, would add more than 100 kB. redis-cli's own share is taken off.
    const [withPage, withoutPage] = [sentBytes(), sentBytes()];
    const ofPage = withPage - start - (withoutPage - withPage);
    assert.ok(ofPage > 65_536 && ofPage < 150_000, `${ofPage} bytes`);

    await user.enter("Filter", "many:9999");
    await user.sees(/9999\s+String/, ".tree");
    await user.enter("Filter", "long:");
    await user.page.getByLabel("Type").selectOption("Hash");
    await user.sees(/^(No match so far|long:\s+1\+?\s+hash\s+Hash)/, ".browser :is(.tree, .empty)");
  }),
);

test(
  "hostile keys and values are shown as text, and survive an edit",
  visiting(place, async (user, server) => {
    const markup = "<img src=x onerror=alert(1)></bdi><script>alert(2)</script>";
    const escapes = "\\x00\\x1b[2J\\xff\\xc0\\x80\\xe2\\x80\\xaeabc\\r\\n\\xef\\xbb\\xbf";
    const hostile = `"${markup}${escapes}\\\\ & %41 #"`;
    server.cli("SELECT 4", `HSET ${hostile} ${hostile} ${hostile}`);
    const before = server.quoted("SELECT 4", `HGETALL ${hostile}`);
    await user.open("keys?db=4");
    await user.page.locator(".tree a").click();
    await user.page.reload();
    for (const selector of [".tree", ".detail h2", "td:nth-child(1)", "td:nth-child(2)"]) {
      await user.sees(markup + escapes, selector);
    }
    await user.press("Edit");
    await user.dialog.getByLabel("Value").pressSequentially("x");
    await user.page.keyboard.press("Backspace");
    await user.submit("Save");
    assert.equal(server.quoted("SELECT 4", `HGETALL ${hostile}`), before);

    await user.open("console?db=4");
    assert.ok((await user.run(`HGET ${hostile} ${hostile}`)).includes(markup));
    await user.open("analysis?db=4");
    await user.press("Analyse");
    await user.sees(markup + escapes);
    assert.equal(await user.page.locator("main img, main script").count(), 0);
  }),
);

const TAKEN = [
  ["vectors", "VADD % VALUES 2 1 0 one", { Element: "one", Vector: "0 1" }, "VEMB % one"],
  ["array", 'ARSET % 0 ""', { Value: "mine" }, "ARGET % 0"],
  ["series", "TS.ADD % 5 1 DUPLICATE_POLICY LAST", { Timestamp: "5", Value: "2" }, "TS.GET %"],
];

for (const [type, write, fields, read] of TAKEN) {
  test(
    `${type}: a new element does not replace one`,
    visiting(place, async (user, server) => {
      const key = `taken:${type}`;
      server.cli(write.replace("%", key));
      const before = server.cli(read.replace("%", key));
      await user.openKey(key);
      await user.press("Add");
      await user.answer("Add", fields);
      await user.sees(/exists already|BLOCK/, "dialog");
      assert.equal(server.cli(read.replace("%", key)), before);
    }),
  );
}

/** Makes two elements that fit into a reply only one at a time. Each `value` begins with its `i`. */
function withHugePair(words, body) {
  return visiting(place, async (user, server) => {
    const value = "i .. string.rep(string.rep('x', 1024), 17 * 1024)";
    server.cli(
      "DEL huge",
      `EVAL "for i = 1, 2 do local value = ${value} redis.call(${words}) end" 0`,
    );
    await user.openKey("huge");
    await body(user, server);
  });
}

const ORDERED = {
  list: "'RPUSH', 'huge', value",
  array: "'ARSET', 'huge', i, value",
  "sorted set": "'ZADD', 'huge', i, value",
  stream: "'XADD', 'huge', i, 'field', value",
};

for (const [type, words] of Object.entries(ORDERED)) {
  test(
    `${type}: huge elements make shorter pages`,
    withHugePair(words, async (user) => {
      const [first, second] = type === "stream" ? ["2xx", "1xx"] : ["1xx", "2xx"];
      await user.sees(first, ".detail");
      await user.sees("this page has fewer");
      await user.press("Next page");
      await user.sees(second, ".detail");
    }),
  );
}

test(
  "set: huge members are sampled",
  withHugePair("'SADD', 'huge', value", (user) => user.sees(/random sample[^]*\dxx/, ".detail")),
);

test(
  "hash: huge values are read on request",
  withHugePair("'HSET', 'huge', 'long' .. i, value, 'short', 'brief'", async (user) => {
    await user.sees(/short\s+brief/, ".detail");
    const editors = user.page.locator(".detail").getByRole("button", { name: "Edit", exact: true });
    assert.equal(await editors.count(), 1);
    await user.press("Show the value", "long2");
    await user.sees("2xx", "dialog");
  }),
);

test(
  "each page begins after the last element of the one before",
  visiting(place, async (user, server) => {
    const writes = {
      array: (i) => `ARSET paged:array ${i} ${i}`,
      stream: (i) => `XADD paged:stream ${i} field ${i}`,
      series: (i) => `TS.ADD paged:series ${i} ${i}`,
      vectors: (i) => `VADD paged:vectors VALUES 2 1 ${i} ${i}`,
    };
    for (const [type, write] of Object.entries(writes)) {
      server.cli(...Array.from({ length: 51 }, (_, at) => write(100 + at)));
      await user.openKey(`paged:${type}`);
      await user.press("Next page");
      await user.sees(/^(100|100-0|150)$/, ".detail .table td:first-child");
    }
  }),
);
