// What is wrong with the server, in plain words.

import { type Figures, requestsFieldOf } from "../../server/info";
import { toText } from "../../text/bytes";
import { formatCount, formatSeconds, formatSize } from "../../text/format";
import type { Sample } from "./samples";

export const NEARLY_FULL = 0.9;
const REPLICA_LAG_BYTES_MAX = 64 << 20;
const REPLICA_SILENCE_SECONDS_MAX = 10;
const CLOCK_SKEW_SECONDS_MAX = 5;
/** The server reads the commits of its log, and those that a region lacks, a moment apart. */
const LOG_MARGIN = 1.01;
const INTENDED_REFUSALS = ["replica", "read_only"];

export interface Warning {
  tone: "bad" | "warn";
  title: string;
  detail: string;
}

function* ofStorage(info: Figures): Generator<Warning> {
  const causes = info.text("writes_refused_causes").match(/\w+/g) ?? [];
  if (causes.some((cause) => !INTENDED_REFUSALS.includes(cause))) {
    yield {
      tone: "bad",
      title: "The server refuses writes.",
      detail: toText(info.text("writes_refused_reason")),
    };
  }
  if (info.number("engine_damaged_blocks") > 0) {
    yield {
      tone: "bad",
      title: "The engine has found damaged data.",
      detail: "Fail over, restore a backup, or repair the store.",
    };
  }
  if (info.number("engine_compaction_halted") > 0) {
    yield {
      tone: "bad",
      title: "Compaction has halted.",
      detail: "The store grows until you repair it.",
    };
  }
  if (info.text("aof_last_write_status") === "err") {
    yield { tone: "bad", title: "The log cannot be written.", detail: "Check the disk." };
  }
  if (info.text("rdb_last_bgsave_status") === "err") {
    yield {
      tone: "bad",
      title: "The last checkpoint has failed.",
      detail: "The server's log says why.",
    };
  }
  if (info.text("archive_last_status") === "err") {
    yield {
      tone: "bad",
      title: "Uploads to the archive fail.",
      detail: toText(info.text("archive_last_error")),
    };
  }
}

function* ofLimits(info: Figures): Generator<Warning> {
  const memoryMax = info.number("maxmemory");
  const evicts = info.text("maxmemory_policy") !== "noeviction";
  if (memoryMax > 0 && !evicts && info.number("used_memory") > NEARLY_FULL * memoryMax) {
    yield {
      tone: "warn",
      title: "The data is near its limit.",
      detail: `At ${formatSize(memoryMax)}, the server refuses writes. Raise maxmemory, or delete keys.`,
    };
  }
  if (info.number("connected_clients") > NEARLY_FULL * info.number("maxclients")) {
    yield {
      tone: "warn",
      title: "Few connections are left.",
      detail: `The server takes ${formatCount(info.number("maxclients"), "client")}.`,
    };
  }
}

function* ofRequests(samples: Sample[]): Generator<Warning> {
  const counter = `${requestsFieldOf(samples.at(-1)!.info)}_refusals`;
  const infos = samples.map((sample) => sample.info).filter((info) => info.has(counter));
  const counts = infos.map((info) => info.number(counter));
  if (counts.some((count, at) => count > (counts[at - 1] ?? count))) {
    yield {
      tone: "warn",
      title: "Requests were refused memory.",
      detail:
        "They need more than request-max-memory leaves them. The page Analysis shows what is running.",
    };
  }
}

function* ofCopies(info: Figures): Generator<Warning> {
  if (info.text("master_link_status") === "down") {
    const isSyncing = info.number("master_sync_in_progress") > 0;
    const title = isSyncing
      ? "This replica is copying its primary's data."
      : "This replica has no link to its primary.";
    yield {
      tone: isSyncing ? "warn" : "bad",
      title,
      detail: toText(info.text("master_link_error")),
    };
  }
  for (const [, replica] of info.records(/^slave\d+$/)) {
    const name = `The replica at ${replica.text("ip")}:${replica.text("port")}`;
    if (replica.text("state") === "online" && replica.number("lag") > REPLICA_SILENCE_SECONDS_MAX) {
      yield {
        tone: "warn",
        title: `${name} is silent.`,
        detail: `It has acknowledged nothing for ${formatSeconds(replica.number("lag"))}.`,
      };
    } else if (replica.number("lag_bytes") > REPLICA_LAG_BYTES_MAX) {
      yield {
        tone: "warn",
        title: `${name} lags.`,
        detail: `It is ${formatSize(replica.number("lag_bytes"))} behind.`,
      };
    }
  }
  for (const [name, pipeline] of info.records(/^pipeline_/)) {
    if (pipeline.text("state") === "stalled") {
      yield {
        tone: "warn",
        title: `The pipeline ${toText(name.replace("pipeline_", ""))} has stalled.`,
        detail: "The page Topology says why.",
      };
    }
  }
}

function* ofRegions(info: Figures): Generator<Warning> {
  if (info.number("detached") === 1) {
    yield {
      tone: "warn",
      title: "This store is a copy.",
      detail: "It joins no region and feeds no sink. Once its original is stopped, send ATTACH.",
    };
  }
  if (info.number("region_shadows_full") === 1) {
    yield {
      tone: "bad",
      title: "The metadata of shared keys is full.",
      detail:
        "Their writes are refused until it settles. Bring back or remove a region that is away, or raise maxmemory.",
    };
  }
  for (const [, peer] of info.records(/^region_peer\d+$/)) {
    const name = toText(peer.text("name"));
    const state = peer.text("state");
    if (state === "down" || state === "paused") {
      yield {
        tone: state === "down" ? "bad" : "warn",
        title: `The region ${name} is ${state}.`,
        detail: "Metadata grows until it returns or is removed. REGION LIST says more.",
      };
      if (peer.number("pending_commits") > LOG_MARGIN * info.number("region_log_commits")) {
        yield {
          tone: "warn",
          title: `The log for the region ${name} is full.`,
          detail:
            "It has dropped changes, so the regions will merge. No write is lost. region-log-size sets its size.",
        };
      }
    }
    const skewSeconds = Math.abs(peer.number("clock_skew_ms")) / 1000;
    if (skewSeconds > CLOCK_SKEW_SECONDS_MAX) {
      yield {
        tone: "warn",
        title: `The clock of the region ${name} differs by ${formatSeconds(skewSeconds)}.`,
        detail: "The clock that is ahead wins conflicts, and expires keys early.",
      };
    }
  }
}

function* ofCluster(cluster: Figures): Generator<Warning> {
  if (cluster.text("cluster_state") === "fail") {
    yield {
      tone: "bad",
      title: "The cluster cannot serve all slots.",
      detail: "The page Topology shows the shards.",
    };
  }
  if (cluster.number("cluster_slot_moves_failing") > 0) {
    yield { tone: "warn", title: "A move of slots fails.", detail: "The page Topology says why." };
  }
  if (cluster.number("cluster_failed_nodes") > 0) {
    yield {
      tone: "warn",
      title: `The cluster misses ${formatCount(cluster.number("cluster_failed_nodes"), "server")}.`,
      detail: "The page Topology shows which.",
    };
  }
}

export function warningsOf(samples: Sample[]): Warning[] {
  const { info, cluster } = samples.at(-1)!;
  return [
    ...ofStorage(info),
    ...ofCluster(cluster),
    ...ofCopies(info),
    ...ofRegions(info),
    ...ofLimits(info),
    ...ofRequests(samples),
  ];
}
