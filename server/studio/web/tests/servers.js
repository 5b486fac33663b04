// Servers for the tests, the pictures and the measurements. FERROKIT_SERVER names the program.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

export const PROGRAM = resolve(
  process.env.FERROKIT_SERVER ?? "../../../target/debug/ferrokit-server",
);

/** Repeats the check until it throws nothing. */
export async function eventually(check, seconds = 30) {
  const deadline = Date.now() + 1000 * seconds;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
      await sleep(50);
    }
  }
}

/** Below the ports of outgoing connections, also with the 10,000 that a cluster's bus adds. */
export async function freePort() {
  const port = 11_000 + Math.floor(Math.random() * 9000);
  const listener = createServer().listen(port, "127.0.0.1");
  const isFree = await once(listener, "listening").then(
    () => true,
    () => false,
  );
  await new Promise((done) => listener.close(done));
  return isFree ? port : freePort();
}

export class Server {
  directory = mkdtempSync(join(tmpdir(), "ferrokit-studio-"));
  output = "";

  static async start(...options) {
    const server = await Server.#withPorts();
    const { port, studioPort, directory } = server;
    server.words = [
      "--port",
      port,
      "--dir",
      directory,
      "--studio-addr",
      `127.0.0.1:${studioPort}`,
      ...options,
    ];
    await server.launch(/the studio is served/);
    return server;
  }

  static async demo(...options) {
    const server = await Server.#withPorts();
    server.words = ["demo", "--port", server.port, "--studio-port", server.studioPort, ...options];
    await server.launch(/The demo is ready/);
    return server;
  }

  static async cluster(shards, replicas) {
    const options = [
      "--workers",
      1,
      "--cluster-enabled",
      "yes",
      "--cluster-secret",
      "only-for-tests",
    ];
    const servers = [await Server.start(...options)];
    const [first] = servers;
    while (servers.length < shards * (1 + replicas)) {
      servers.push(await Server.start(...options, "--cluster-seeds", `127.0.0.1:${first.port}`));
    }
    await first.awaitReply("CLUSTER INFO", new RegExp(`cluster_known_nodes:${servers.length}`));
    await first.awaitReply(`CLUSTER REBALANCE REPLICAS ${replicas}`, /^OK$/);
    for (const server of servers) {
      await server.awaitReply(
        "CLUSTER INFO",
        new RegExp(`state:ok[^]*size:${shards}[^]*rebalancing:0`),
      );
    }
    return servers;
  }

  static async #withPorts() {
    const server = new Server();
    server.port = await freePort();
    server.studioPort = await freePort();
    server.url = `http://127.0.0.1:${server.studioPort}/`;
    return server;
  }

  async launch(sign) {
    this.output = "";
    const env = { ...process.env, TMPDIR: this.directory };
    const child = spawn(PROGRAM, this.words.map(String), { cwd: this.directory, env });
    this.process = child;
    this.exited = once(child, "close");
    process.once("exit", () => child.kill("SIGKILL"));
    child.stdout.on("data", (text) => (this.output += text));
    child.stderr.on("data", (text) => (this.output += text));
    await eventually(() => {
      if (!sign.test(this.output) && child.exitCode === null) throw new Error(this.output);
    }, 60);
    if (child.exitCode !== null) throw new Error(this.output);
  }

  /** The replies to the lines, by a client that shares no code with the page. */
  cli(...lines) {
    return this.#redisCli("--raw", lines);
  }

  /** As `cli`, but with quotes and escapes. */
  quoted(...lines) {
    return this.#redisCli("--no-raw", lines);
  }

  #redisCli(format, lines) {
    const login = this.password ? ["--no-auth-warning", "-a", this.password] : [];
    const words = ["-c", "-p", String(this.port), format, ...login];
    const output = execFileSync("redis-cli", words, { input: lines.join("\n"), encoding: "utf8" });
    return output.replace(/^-> Redirected.*\n/gm, "").trim();
  }

  awaitReply(line, pattern) {
    return eventually(() => {
      const reply = this.cli(line);
      if (!pattern.test(reply)) throw new Error(`${line}: ${reply}`);
    }, 60);
  }

  async halt() {
    this.process.kill();
    await this.exited;
  }

  async stop() {
    this.process.kill("SIGKILL");
    await this.exited;
    rmSync(this.directory, { recursive: true });
  }
}
