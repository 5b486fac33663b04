// Measures the figures of the manual's section "Speed". Give it a release build.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, readdirSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Visitor, launch } from "./browser.js";
import { Server } from "./servers.js";

const COUNT = Number(process.argv[2] ?? 10_000_000);
const BATCH = 1000;
const ROUNDS = 5;
const WATCH_SECONDS = 30;

/** The words that add the elements with these numbers. */
const FILLERS = {
  keys: (numbers) => ["MSET", ...numbers.flatMap((it) => [`user:${it}`, it])],
  hash: (numbers) => ["HSET", "hash", ...numbers.flatMap((it) => [`field:${it}`, it])],
  set: (numbers) => ["SADD", "set", ...numbers.map((it) => `member:${it}`)],
  zset: (numbers) => ["ZADD", "zset", ...numbers.flatMap((it) => [it, `member:${it}`])],
  list: (numbers) => ["RPUSH", "list", ...numbers],
};

async function fill(server, wordsOf) {
  const pipe = spawn("redis-cli", ["-p", server.port, "--pipe"], {
    stdio: ["pipe", "ignore", "inherit"],
  });
  for (let first = 0; first < COUNT; first += BATCH) {
    const numbers = Array.from({ length: BATCH }, (_, at) => first + at);
    if (!pipe.stdin.write(`${wordsOf(numbers).join(" ")}\r\n`)) await once(pipe.stdin, "drain");
  }
  pipe.stdin.end();
  const [status] = await once(pipe, "close");
  if (status !== 0) throw new Error("the server has refused the data");
}

/** From the change of the address to the frame that shows a row. */
function timeToShow([hash, selector]) {
  const start = performance.now();
  location.hash = hash;
  return new Promise((resolve) => {
    const look = () =>
      document.querySelector(selector)
        ? resolve(performance.now() - start)
        : requestAnimationFrame(look);
    look();
  });
}

function cpuSeconds({ process: { pid } }) {
  const ofThread = (id) =>
    Number(readFileSync(`/proc/${pid}/task/${id}/schedstat`, "utf8").split(" ")[0]);
  return readdirSync(`/proc/${pid}/task`).reduce((sum, id) => sum + ofThread(id), 0) / 1e9;
}

async function reportLoad(label, server) {
  const before = cpuSeconds(server);
  await sleep(1000 * WATCH_SECONDS);
  console.log(
    `${label}: ${((100 * (cpuSeconds(server) - before)) / WATCH_SECONDS).toFixed(2)} % of a core`,
  );
}

const browser = await launch();
for (const [name, wordsOf] of Object.entries(FILLERS)) {
  const server = await Server.start("--save", "");
  await fill(server, wordsOf);
  const user = await Visitor.of(browser, server);
  const target =
    name === "keys" ? ["#/keys", ".tree .badge"] : [`#/keys?key=${name}`, ".detail tbody tr"];
  const times = [];
  for (let round = 0; round < ROUNDS; round++) {
    await user.open("analysis");
    await user.sees("Find what takes the room");
    times.push(Math.round(await user.page.evaluate(timeToShow, target)));
  }
  console.log(`first page of ${name}: ${times.join(", ")} ms`);
  if (name === "keys") {
    // The engine still has work from the filling.
    await sleep(1000 * WATCH_SECONDS);
    await reportLoad("nobody watches", server);
    await user.open("overview");
    await reportLoad("an open overview", server);
  }
  await user.leave();
  await server.stop();
}
await browser.close();
