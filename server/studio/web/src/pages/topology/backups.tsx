// Checkpoints and the archive.

import type { VNode } from "preact";
import type { Figures } from "../../server/info";
import { toText } from "../../text/bytes";
import { formatNumber, formatSeconds, formatSize, formatTime } from "../../text/format";
import { type Question, askThen } from "../../ui/dialog";
import { type Load, useClient } from "../../ui/loading";
import { Badge, Button, Card, Facts } from "../../ui/parts";
import { Empty, Failure, Loaded } from "../../ui/states";

const statusBadge = (status: string): VNode =>
  status === "ok" ? <Badge tone="good">ok</Badge> : <Badge tone="bad">failed</Badge>;

const momentOf = (unixSeconds: number): string =>
  unixSeconds > 0 ? formatTime(1000 * unixSeconds) : "–";

export function Checkpoints({ load }: { load: Load<Figures> }): VNode {
  const client = useClient();
  const saving: Question = {
    title: "Take a checkpoint?",
    text: "It replaces the last one. Clients go on meanwhile.",
    verb: "Take it",
    submit: () => client.call("BGSAVE"),
  };
  return (
    <Card
      title="Checkpoints"
      tools={<Button label="Take one" onClick={() => askThen(saving, load.reload)} />}
    >
      <Loaded load={load}>
        {(info) => (
          <Facts
            facts={[
              [
                "State",
                info.number("rdb_bgsave_in_progress") > 0 ? (
                  <Badge>running</Badge>
                ) : (
                  statusBadge(info.text("rdb_last_bgsave_status"))
                ),
              ],
              [
                "The last",
                info.number("rdb_saves") > 0
                  ? momentOf(info.number("rdb_last_save_time"))
                  : "none since the start",
              ],
              ["Writes since", formatNumber(info.number("rdb_changes_since_last_save"))],
              ["Sync of the log", info.text("appendfsync")],
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

export function Archive({ load }: { load: Load<Figures> }): VNode {
  return (
    <Card title="Archive">
      <Loaded load={load}>
        {(info) =>
          info.number("archive_enabled") === 0 ? (
            <Empty title="No archive">
              <p>With archive-url, the store can be restored to any moment.</p>
            </Empty>
          ) : (
            <>
              <Facts
                facts={[
                  ["State", statusBadge(info.text("archive_last_status"))],
                  ["Behind by", formatSeconds(info.number("archive_lag_seconds"))],
                  ["To upload", formatSize(info.number("archive_backlog_bytes"))],
                  ["Restorable from", momentOf(info.number("archive_oldest_time"))],
                  ["Until", momentOf(info.number("archive_newest_time"))],
                ]}
              />
              {info.text("archive_last_status") === "err" && (
                <Failure error={new Error(toText(info.text("archive_last_error")))} />
              )}
            </>
          )
        }
      </Loaded>
    </Card>
  );
}
