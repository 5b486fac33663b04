// Takes the pictures of the manual. With a directory as its argument, it takes every page there
// instead: light and dark, wide and narrow.

import { mkdirSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Visitor, launch } from "./browser.js";
import { Server } from "./servers.js";

const MANUAL = { overview: "dark", keys: "light", console: "dark", sizes: "light" };
const WINDOWS = { wide: { width: 1360, height: 850 }, narrow: { width: 390, height: 800 } };

/** The address of each, and what the user does there. */
const SCENES = {
  overview: ["overview", () => sleep(directory ? 5000 : 62_000)],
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
  cluster: ["topology"],
  login: ["overview", (user) => user.press("Log out")],
};

const directory = process.argv[2];
const browser = await launch();
const demo = await Server.demo();
const cluster = directory ? await Server.cluster(2, 1) : [];

async function stage(name) {
  const user = await Visitor.of(browser, name === "cluster" ? cluster[0] : demo, {
    viewport: WINDOWS.wide,
  });
  const [route, act] = SCENES[name];
  await user.open(route);
  await act?.(user);
  await sleep(1000);
  return user;
}

async function shoot({ page }, colorScheme, path) {
  await page.emulateMedia({ colorScheme });
  await sleep(300);
  await page.screenshot({ path });
}

mkdirSync(directory ?? "../../../docs/pictures", { recursive: true });
for (const name of Object.keys(directory ? SCENES : MANUAL)) {
  const user = await stage(name);
  if (!directory) await shoot(user, MANUAL[name], `../../../docs/pictures/studio-${name}.png`);
  for (const [size, viewport] of Object.entries(directory ? WINDOWS : {})) {
    await user.page.setViewportSize(viewport);
    for (const theme of ["light", "dark"])
      await shoot(user, theme, `${directory}/${name}-${size}-${theme}.png`);
  }
  await user.leave();
}
await Promise.all([browser.close(), demo.stop(), ...cluster.map((server) => server.stop())]);
