// The jobs that `ferrokit-bench jobs` measures. mod.rs explains the dialogue on stdin and stdout.
import { appendFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Queue, Worker } from "bullmq";

const PRODUCERS = 4;
const WORKERS = 2;
const CONCURRENCY = 8;
const KEPT_JOBS = 1000;
const connection = { host: "127.0.0.1", port: Number(process.env.REDIS_PORT) };
const payload = "x".repeat(Number(process.env.PAYLOAD_BYTES));

// BullMQ would go on after an error of the server, and try again.
function giveUp(error) {
  console.error(error);
  process.exit(1);
}

const ran = [];
let [added, completed] = [0, 0];
const queue = new Queue("work", { connection }).on("error", giveUp);
const options = { connection, concurrency: CONCURRENCY, removeOnComplete: { count: KEPT_JOBS } };
const workers = Array.from({ length: WORKERS }, () =>
  new Worker(queue.name, async ({ data }) => ran.push(data.number), options)
    .on("completed", () => completed++)
    .on("failed", (_, error) => giveUp(error))
    .on("error", giveUp),
);

for await (const line of createInterface({ input: process.stdin })) {
  const end = added + Number(line);
  const produce = async () => {
    while (added < end) await queue.add("job", { number: added++, payload });
  };
  await Promise.all(Array.from({ length: PRODUCERS }, produce));
  while (completed < end) await sleep(5);
  console.log(`${end} jobs are done`);
}

for (const worker of workers) await worker.close();
const left = await queue.getJobCountByTypes("waiting", "active", "delayed", "failed");
if (left > 0) giveUp(`${left} jobs are left`);
await queue.close();
appendFileSync("ran", ran.map((number) => `${number}\n`).join(""));
