import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { Visitor, launch, visiting } from "./browser.js";
import { Server, eventually, freePort } from "./servers.js";

const PASSWORD = "only-for-tests";

async function startWithPassword(...options) {
  const server = await Server.start("--requirepass", PASSWORD, ...options);
  return Object.assign(server, { password: PASSWORD });
}

const place = {};
before(async () => {
  place.browser = await launch("--host-resolver-rules=MAP rebound.test 127.0.0.1");
  place.server = await startWithPassword("--audit-logfile", "audit.log");
});
after(() => Promise.all([place.browser.close(), place.server.stop()]));

/** A request that no page could make. */
async function post(server, path, body, headers = {}) {
  const all = { origin: server.url.slice(0, -1), ...headers };
  const [response] = await once(
    request(server.url + path, { method: "POST", headers: all, agent: false }).end(body),
    "response",
  );
  return { status: response.statusCode, text: (await response.toArray()).join("") };
}

const command = (...words) =>
  `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`;

test(
  "a login leads to the linked page, and a logout ends the session",
  visiting(place, async (user, server) => {
    server.cli("SET linked value");
    await user.open("keys?key=linked");
    await user.logIn("", "wrong");
    await user.sees(/password/i, "[role=alert]");
    await user.logIn("", PASSWORD);
    await user.sees("value", ".value");
    const authorization = `Bearer ${await user.page.evaluate(() => localStorage.token)}`;
    const ping = () => post(server, "api/commands", command("PING"), { authorization });
    assert.equal((await ping()).text, "+PONG\r\n");
    const otherTab = await user.page.context().newPage();
    await otherTab.goto(server.url);
    await otherTab.getByRole("button", { name: "Log out" }).click();
    await user.sees("Log in as a user");
    assert.equal((await ping()).status, 401);
  }),
);

test(
  "a restricted user can do what the ACL allows, and is audited",
  visiting(place, async (user, server) => {
    server.cli(
      "ACL SETUSER reader on >letters ~public:* +@read +@connection",
      "SET public:a open",
      "SET private:a hidden",
    );
    await user.open("overview");
    await user.logIn("reader", "letters");
    await user.sees("Your user may not see this");
    await user.openKey("private:a");
    await user.sees("Your user may not see this", ".detail");
    await user.openKey("public:a");
    await user.press("Edit");
    await user.answer("Save", { Value: "changed" });
    await user.sees("NOPERM", "dialog");
    await user.submit("Cancel");
    await user.open("analysis");
    await user.press("Analyse");
    await user.sees(/1 key with .* may not read/);
    assert.doesNotMatch(await user.textOf(), /private/);
    assert.equal(server.cli("GET public:a"), "open");
    await eventually(() =>
      assert.match(
        readFileSync(join(server.directory, "audit.log"), "utf8"),
        /^(?=.*reader)(?=.*\bset\b)/im,
      ),
    );

    server.cli("ACL DELUSER reader");
    await user.open("keys");
    await user.sees("Log in as a user");
  }),
);

test(
  "an edit whose transaction is refused writes nothing",
  visiting(place, async (user, server) => {
    server.cli("ACL SETUSER careful on >letters ~* +@all -multi", "HSET record field old");
    await user.open("keys?key=record");
    await user.logIn("careful", "letters");
    await user.press("Edit");
    await user.answer("Save", { Value: "new" });
    await user.sees("NOPERM", "dialog");
    assert.equal(server.cli("HGET record field"), "old");
  }),
);

test("a page of another origin can neither use nor frame the studio", async () => {
  // Without a password, nothing but the origin protects it.
  const server = await Server.start();
  const port = await freePort();
  const site = createServer((_, response) =>
    response.setHeader("content-type", "text/html").end(`<iframe src="${server.url}"></iframe>`),
  );
  site.listen(port, "127.0.0.1");
  const page = await place.browser.newPage();
  try {
    await page.goto(`http://127.0.0.1:${port}/`);
    assert.equal(await page.frames()[1].locator("#studio").count(), 0);
    const answered = page.waitForResponse(/api\/login/);
    await page.evaluate(
      ([url, body]) => {
        const form = Object.assign(document.createElement("form"), {
          action: url,
          method: "POST",
          enctype: "text/plain",
        });
        form.append(Object.assign(document.createElement("input"), { name: body }));
        document.body.appendChild(form).submit();
      },
      [`${server.url}api/login`, command("default", "")],
    );
    assert.equal((await answered).status(), 403);
    await page.waitForURL(/api\/login/);
    assert.equal((await page.goto(`http://rebound.test:${server.studioPort}/`)).status(), 421);
  } finally {
    await page.close();
    site.close();
    await server.stop();
  }
});

test("requests that are too large or malformed are refused", async () => {
  const { server } = place;
  const authorization = `Bearer ${(await post(server, "api/login", command("default", PASSWORD))).text}`;
  assert.equal(
    (await post(server, "api/commands", "", { authorization, "content-length": 1e12 })).status,
    413,
  );
  assert.equal(
    (await post(server, "api/commands", "*2\r\n$3\r\nGET\r\n", { authorization })).status,
    400,
  );
  assert.equal((await post(server, "api/commands", command("PING"))).status, 401);
});

test("failed logins are limited", async () => {
  const server = await startWithPassword();
  const statuses = [];
  for (const password of ["a", "b", "c", "d", "e", PASSWORD]) {
    statuses.push((await post(server, "api/login", command("default", password))).status);
  }
  await server.stop();
  assert.deepEqual(statuses, [401, 401, 401, 401, 401, 429]);
});

test("without a password the studio listens only on loopback", async () => {
  await assert.rejects(Server.start("--studio-addr", "0.0.0.0:0"), /password/);
});

test("the studio is served over TLS", async () => {
  const [key, certificate] = ["key.pem", "certificate.pem"].map((name) =>
    join(place.server.directory, name),
  );
  const subject = ["-subj", "/CN=localhost", "-addext", "subjectAltName=IP:127.0.0.1"];
  execFileSync(
    "openssl",
    [
      "req",
      "-x509",
      "-newkey",
      "rsa:2048",
      "-nodes",
      "-keyout",
      key,
      "-out",
      certificate,
      ...subject,
    ],
    { stdio: "pipe" },
  );
  const server = await startWithPassword(
    "--studio-tls",
    "yes",
    "--tls-cert-file",
    certificate,
    "--tls-key-file",
    key,
    "--tls-auth-clients",
    "no",
  );
  server.url = server.url.replace("http", "https");
  const user = await Visitor.of(place.browser, server, { ignoreHTTPSErrors: true });
  try {
    await user.open("console");
    await user.logIn("", PASSWORD);
    assert.equal(await user.run("PING"), "PONG");
  } finally {
    await server.stop();
    await user.leave();
  }
});
