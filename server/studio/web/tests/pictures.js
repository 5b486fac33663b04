// Takes the pictures of the manual. With a directory as its argument, it takes every page there
// instead: light and dark, wide and narrow. Further arguments choose among the scenes.

import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Visitor, launch } from "./browser.js";
import { Server, freePort } from "./servers.js";

const MANUAL = { overview: "dark", keys: "light", console: "dark", sizes: "light" };
const WINDOWS = { wide: { width: 1360, height: 850 }, narrow: { width: 390, height: 800 } };

/** The address of each, what the user does there, and its server unless that is the demo. */
const SCENES = {
  overview: ["overview", () => sleep(directory ? 5000 : 62_000)],
  tenants: ["tenants"],
  unchosen: ["keys"],
  keys: ["keys?key=shop:bestsellers"],
  string: ["keys?key=config:logo", (user) => user.press("Edit")],
  document: ["keys?key=product:7"],
  series: ["keys?key=temperature:forge"],
  stream: ["keys?key=orders"],
  groups: [
    "keys?key=orders",
    async (user) => {
      await user.press("Groups");
      await user.press("Consumers");
    },
  ],
  sketch: ["keys?key=sketch:searches"],
  console: [
    "console",
    async (user) => {
      await user.run(
        'FT.SEARCH products "brass @price:[0 60]" RETURN 3 name category price LIMIT 0 3',
      );
      await user.run("TS.MRANGE - + AGGREGATION avg 1800000 FILTER unit=celsius");
      await user.page
        .getByRole("combobox", { name: "Command" })
        .fill("ZRANGE shop:bestsellers 0 4 ");
    },
  ],
  search: ["search?index=products&query=metal"],
  sizes: [
    "analysis",
    async (user) => {
      await user.press("Analyse");
      await user.sees("done");
    },
  ],
  hot: [
    "analysis?tab=hot",
    async (user) => {
      await user.press("Track");
      await sleep(1500);
      await user.press("Stop");
    },
  ],
  slow: ["analysis?tab=slow"],
  clients: ["analysis?tab=clients"],
  channels: [
    "analysis?tab=channels",
    async (user) => {
      await user.press("Listen");
      await user.sees("live");
    },
  ],
  topology: ["topology"],
  cluster: ["topology", null, "cluster"],
  moves: ["topology", failMove, "cluster"],
  "no-keys": ["keys?key=absent", null, "empty"],
  "no-indexes": ["search", null, "empty"],
  archive: ["topology", null, "empty"],
  warnings: ["overview", breakServer, "empty"],
  failures: ["topology", breakServer, "empty"],
  error: ["search?index=products&query=@price:["],
  login: ["overview", (user) => user.press("Log out")],
};

const [directory, ...chosen] = process.argv.slice(2);
const browser = await launch();
const servers = { demo: [await Server.demo()] };
if (directory) {
  servers.cluster = await Server.cluster(2, 1);
  servers.empty = [await Server.start("--archive-url", "./archive")];
}

/** A move stays in sight if its target has no room. */
async function failMove(user) {
  const primaries = servers.cluster.filter((server) => server.cli("ROLE").startsWith("master"));
  user.server.cli("SETRANGE moved 3000000 x");
  const slot = user.server.cli("CLUSTER KEYSLOT moved");
  const [target, source] = primaries.sort((a, b) => a.cli("DBSIZE") - b.cli("DBSIZE"));
  target.cli("CONFIG SET maxmemory 1mb");
  source.cli(`CLUSTER MIGRATESLOTS SLOTSRANGE ${slot} ${slot} NODE ${target.cli("CLUSTER MYID")}`);
  await user.sees("backing-off");
}

async function breakServer({ server }) {
  const archive = join(server.directory, "archive");
  rmSync(archive, { recursive: true });
  writeFileSync(archive, "");
  server.cli(
    "SETRANGE large 3000000 x",
    "CONFIG SET maxmemory 1mb",
    `REPLICAOF 127.0.0.1 ${await freePort()}`,
  );
  await sleep(4000);
}

async function stage(name) {
  const [route, act, server = "demo"] = SCENES[name];
  const user = await Visitor.of(browser, servers[server][0], { viewport: WINDOWS.wide });
  await user.open(route);
  await act?.(user);
  await sleep(1000);
  await user.page.waitForFunction(
    () => document.querySelector(".card") && !document.querySelector(".skeleton"),
  );
  return user;
}

async function shoot({ page }, colorScheme, path) {
  await page.emulateMedia({ colorScheme });
  await sleep(300);
  await page.screenshot({ path });
}

mkdirSync(directory ?? "../../../docs/pictures", { recursive: true });
for (const name of chosen.length > 0 ? chosen : Object.keys(directory ? SCENES : MANUAL)) {
  const user = await stage(name);
  if (!directory) await shoot(user, MANUAL[name], `../../../docs/pictures/studio-${name}.png`);
  for (const [size, viewport] of Object.entries(directory ? WINDOWS : {})) {
    await user.page.setViewportSize(viewport);
    for (const theme of ["light", "dark"])
      await shoot(user, theme, `${directory}/${name}-${size}-${theme}.png`);
  }
  await user.leave();
}
await Promise.all([
  browser.close(),
  ...Object.values(servers)
    .flat()
    .map((server) => server.stop()),
]);
