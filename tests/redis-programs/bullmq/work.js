// BullMQ over ioredis, in both protocols. Nearly all that it does are Lua scripts.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";
import { FlowProducer, Queue, QueueEvents, Worker } from "bullmq";

const PATIENCE_MS = 40_000;
const port = Number(process.env.REDIS_PORT);
assert(port > 0, "REDIS_PORT names the port of the server");

const range = (length) => Array.from({ length }, (_, n) => n);
const sorted = (numbers) => numbers.toSorted((a, b) => a - b);
const version = (name) => createRequire(import.meta.url)(`${name}/package.json`).version;
const jobs = (count, options = () => ({})) =>
  range(count).map((n) => ({ name: "job", data: { n }, opts: options(n) }));

async function until(condition) {
  const deadline = Date.now() + PATIENCE_MS;
  while (!(await condition())) {
    assert(Date.now() < deadline, `waited in vain for ${condition}`);
    await sleep(50);
  }
}

const cases = {
  async "concurrent workers and queue events: every job once"({ queue, open, work, completed }) {
    const [ran, progress, results] = [[], [], []];
    open(QueueEvents, [queue.name], { lastEventId: "0" })
      .on("progress", ({ data }) => progress.push(data))
      .on("completed", ({ returnvalue }) => results.push(returnvalue.n));
    const run = async (job) => {
      ran.push(job.data.n);
      await job.updateProgress(job.data.n);
      return job.data;
    };
    range(3).forEach(() => work(run, { concurrency: 5 }));
    await queue.addBulk(jobs(400));
    await completed(400);
    await until(() => results.length >= 400);
    for (const seen of [ran, progress, results]) assert.deepEqual(sorted(seen), range(400));
    await sleep(5);
    assert.equal((await queue.clean(0, 150, "completed")).length, 150);
    assert.equal(await queue.getCompletedCount(), 250);
  },

  async delays({ queue, work, completed }) {
    const timestamp = Date.now();
    const delay = (n) => 600 - 200 * n;
    await queue.addBulk(jobs(3, (n) => ({ timestamp, delay: delay(n) })));
    const distant = await queue.add("job", { n: 3 }, { delay: 3_600_000 });
    const ran = [];
    work(async ({ data: { n } }) => ran.push(Date.now() >= timestamp + delay(n) ? n : "early"));
    await completed(3);
    assert.equal(await distant.getState(), "delayed");
    await distant.promote();
    await completed(4);
    assert.deepEqual(ran, [2, 1, 0, 3]);
  },

  async "priorities, pause and removal of old jobs"({ queue, work, completed }) {
    const priority = (n) => 1 + ((n * 7) % 5) * 500_000;
    const ran = [];
    await queue.pause();
    work(async (job) => ran.push(job.data.n));
    await queue.addBulk(jobs(150, (n) => ({ priority: priority(n), removeOnComplete: 10 })));
    assert.deepEqual(ran, []);
    await queue.resume();
    await until(() => ran.length >= 150);
    assert.deepEqual(ran, range(150).sort((a, b) => priority(a) - priority(b)));
    await completed(10);
  },

  async retries({ queue, work, completed }) {
    const attempts = [0, 0, 0, 0];
    work(async (job) => {
      await job.log("tried");
      if (attempts[job.data.n]++ < job.data.n) throw new Error("planned failure");
    });
    const backoff = { type: "exponential", delay: 50 };
    await queue.addBulk(jobs(4, () => ({ attempts: 3, backoff })));
    await until(() => queue.getFailedCount());
    const [job] = await queue.getFailed();
    assert.deepEqual([job.data.n, job.attemptsMade, job.failedReason], [3, 3, "planned failure"]);
    assert.deepEqual((await queue.getJobLogs(job.id)).logs, ["tried", "tried", "tried"]);
    await job.retry();
    await completed(4);
    assert.deepEqual(attempts, [1, 2, 3, 4]);
  },

  async flows({ queue, open, work, completed }) {
    const tree = (depth) => ({
      name: "node",
      queueName: queue.name,
      children: depth ? range(3).map(() => tree(depth - 1)) : undefined,
    });
    const size = async (job) =>
      Object.values(await job.getChildrenValues()).reduce((a, b) => a + b, 1);
    work(size, { concurrency: 4 });
    const { job } = await open(FlowProducer, []).add(tree(3));
    await completed(40);
    assert.equal((await queue.getJob(job.id)).returnvalue, 40);
  },

  async "rate limit"({ queue, work, completed }) {
    await queue.addBulk(jobs(20));
    const start = Date.now();
    const times = [];
    const limiter = { max: 5, duration: 250 };
    range(2).forEach(() => work(async () => times.push(Date.now() - start), { limiter }));
    await completed(20);
    assert.equal(times.length, 20);
    // A little less than the duration: times are rounded to milliseconds.
    times.forEach((time, n) => assert(time >= Math.floor(n / 5) * 248, `too early: ${times}`));
  },

  async "deduplication and repeated jobs"({ queue, work, completed }) {
    await queue.addBulk(jobs(5, () => ({ deduplication: { id: "same" } })));
    await queue.upsertJobScheduler("tick", { every: 200, limit: 3 });
    const ran = [];
    work(async (job) => ran.push(job.name));
    await completed(4);
    assert.deepEqual(ran.sort(), ["job", "tick", "tick", "tick"]);
  },

  async "the job of a lost worker"({ queue, work, completed }) {
    const { id } = await queue.add("job", {});
    assert.equal((await work(null, { lockDuration: 100 }).getNextJob("token")).id, id);
    work(async () => "taken over", { stalledInterval: 200 });
    await completed(1);
    const job = await queue.getJob(id);
    assert.deepEqual([job.returnvalue, job.stalledCounter], ["taken over", 1]);
  },
};

// BullMQ would go on after an error of the server, and try again.
function giveUp(error) {
  console.error(error);
  process.exit(1);
}

async function check(run, connection) {
  const opened = [];
  const open = (Class, first, options) => {
    opened.push(new Class(...first, { ...options, connection }).on("error", giveUp));
    return opened.at(-1);
  };
  const queue = open(Queue, ["work"]);
  const work = (processor, options) => open(Worker, [queue.name, processor], options);
  const completed = (count) => until(async () => (await queue.getCompletedCount()) === count);
  await run({ queue, open, work, completed });
  for (const other of opened.slice(1)) await other.close();
  assert.equal(await queue.getJobCountByTypes("waiting", "active", "delayed", "failed"), 0);
  await queue.obliterate();
  await queue.close();
}

for (const protocol of [2, 3]) {
  console.log(`BullMQ ${version("bullmq")}, ioredis ${version("ioredis")}, RESP${protocol}`);
  for (const [name, run] of Object.entries(cases)) {
    await check(run, { host: "127.0.0.1", port, protocol });
    console.log("  ok", name);
  }
}
