// The running commands, and the memory of requests.

import assert from "node:assert/strict";
import { connect } from "node:net";
import { after, before, test } from "node:test";
import { launch, visiting } from "./browser.js";
import { Server, eventually } from "./servers.js";

const place = {};
const sockets = [];

before(async () => {
  place.browser = await launch();
  place.server = await Server.start("--busy-reply-threshold", 600_000);
  await place.server.awaitReply("PING", /PONG/);
});

after(() => {
  sockets.forEach((socket) => socket.destroy());
  return Promise.all([place.browser.close(), place.server.stop()]);
});

/** Sends an endless script for each name on one connection. Its replies gather in `text`. */
function runEndlessly(server, ...names) {
  const replies = { text: "" };
  const socket = connect(server.port, "127.0.0.1");
  sockets.push(socket);
  socket.on("data", (bytes) => (replies.text += bytes));
  socket.write(names.map((name) => `EVAL "while true do end" 0 "${name}"\r\n`).join(""));
  return replies;
}

function killOldest(server) {
  const [, id] = server.cli("OPERATION LIST").split("\n");
  assert.equal(server.cli(`OPERATION KILL ${id}`), "1");
}

test(
  "a running command is shown as text, and ended",
  visiting(place, async (user, server) => {
    await user.open("overview");
    await user.sees(/Memory of requests\s+[\d.]+ \w*B/i, ".summary");
    await user.open("analysis?tab=running");
    await user.sees("No long command is running");
    await user.sees(/Limit\s+[\d.]+ [MG]iB[^]*Scripts/i, "[aria-label='Memory of requests']");
    const replies = runEndlessly(server, "<b>bold</b>\\x00");
    await user.sees(
      /127\S+\s+default\s+default\s+eval while true do end 0 <b>bold<\/b>\\x00\s+[\d.]+ m?s\s+[\d.]+ \w*B/,
      "tbody",
    );
    await user.press("End the command");
    await user.submit("End it");
    await eventually(() => assert.match(replies.text, /stopped by OPERATION KILL/));
    await user.sees("No long command is running");
  }),
);

test(
  "the next command of the same client is spared",
  visiting(place, async (user, server) => {
    runEndlessly(server, "first", "second");
    await user.open("analysis?tab=running");
    await user.press("End the command", "first");
    killOldest(server);
    await server.awaitReply("OPERATION LIST", /second/);
    await user.answer("End it");
    await user.sees("The command has ended meanwhile.", "dialog");
    killOldest(server);
  }),
);

test(
  "a user who may not list them still sees the memory",
  visiting(place, async (user, server) => {
    server.cli("ACL SETUSER viewer on >secret +@all -operation", "CONFIG SET requirepass other");
    await user.open("analysis?tab=running");
    await user.logIn("viewer", "secret");
    await user.sees("Your user may not see this", "[aria-label='Running commands']");
    await user.sees(/Reserved/i, "[aria-label='Memory of requests']");
  }),
);
