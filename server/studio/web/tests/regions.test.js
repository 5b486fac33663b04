// The studio on one of two regions.

import { test } from "node:test";
import { Visitor, launch } from "./browser.js";
import { Server } from "./servers.js";

test("the page follows a link, and the overview warns of a region that is down", async () => {
  const eu = await Server.start("--region", "eu");
  const us = await Server.start("--region", "us");
  const browser = await launch();
  try {
    const user = await Visitor.of(browser, eu);
    await user.open("regions");
    await user.sees("No other regions");
    eu.cli(`REGION ADD 127.0.0.1 ${us.port}`);
    await user.sees(/us\s+online/, "tbody");

    eu.cli("REGION PAUSE us", "SET colour red");
    us.cli("SET colour blue");
    await user.sees(/us\s+paused\s+[\d.]+ m?s\s+1\s/, "tbody");
    await user.sees(/Unsettled entries\s+[1-9]/i);
    eu.cli("REGION RESUME us");
    await user.sees(/Conflicts\s+[1-9]/i);

    await us.halt();
    await user.sees(/us\s+down/, "tbody");
    await user.open("overview");
    await user.sees("The region us is down.");
    await user.leave();
  } finally {
    await Promise.all([browser.close(), eu.stop(), us.stop()]);
  }
});
