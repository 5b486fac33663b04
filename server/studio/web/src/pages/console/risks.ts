// The commands that the console asks about before it sends them.

import type { Bytes } from "../../text/bytes";

const RISKS: [RegExp, string][] = [
  [/^FLUSHALL /, "It deletes all keys of all databases."],
  [/^FLUSHDB /, "It deletes all keys of this database."],
  [/^TENANT (DROP|ERASE) /, "It deletes all data of the tenant."],
  [/^REGION (ADD|REMOVE) /, "It changes which regions share their data."],
  [/^SWAPDB /, "All clients of the two databases will see the other's data."],
  [/^SHUTDOWN /, "It stops the server, and the studio with it."],
  [/^(REPLICAOF|SLAVEOF) (?!NO )/, "It replaces this server's data with another's."],
  [/^(FAILOVER|REPLICAOF|SLAVEOF|CLUSTER FAILOVER) /, "It changes which server takes writes."],
  [
    /^(TRIMSLOTS|CLUSTER (RESET|FORGET|FLUSHSLOTS?|DELSLOTS\w*|SETSLOT|REPLICATE)) /,
    "It changes the cluster, and may delete keys.",
  ],
  [/^(FUNCTION|SCRIPT) FLUSH /, "It deletes all of them, for all clients."],
  [
    /^(FT\.DROP\w*|CDC\.DROP|PIPELINE\.DROP|FUNCTION DELETE|ACL DELUSER) /,
    "This cannot be undone.",
  ],
  [/^(CLIENT (KILL|PAUSE)|OPERATION KILL|DEBUG) /, "It may disturb other clients."],
  [/^KEYS /, "It walks all keys. SCAN does that a page at a time."],
];

export function riskOf(words: Bytes[]): string | undefined {
  const start = `${words.slice(0, 2).join(" ").toUpperCase()} `;
  return RISKS.find(([pattern]) => pattern.test(start))?.[1];
}
