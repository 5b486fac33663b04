// The dialogs that create, change and remove a tenant.

import type { Client } from "../../server/client";
import { asBytes } from "../../server/resp";
import type { Bytes } from "../../text/bytes";
import type { Question } from "../../ui/dialog";
import type { Field } from "../../ui/editor";
import type { Fields } from "../../ui/records";

const OPTIONS = [
  { name: "maxbytes", label: "Most data", usual: "0", hint: "Such as 10gb. 0 is no limit." },
  { name: "maxops", label: "Commands per second", usual: "0" },
  { name: "maxclients", label: "Connections", usual: "0" },
  { name: "maxscripttime", label: "Milliseconds for a script", usual: "0" },
  { name: "eviction", label: "Eviction", usual: "noeviction", hint: "Such as allkeys-lru." },
];

function fieldsOf(tenant?: Fields): Field[] {
  return OPTIONS.map(({ name, label, usual, hint }) => ({
    label,
    hint,
    kind: "word",
    initial: tenant ? asBytes(tenant.get(name)) : usual,
  }));
}

const wordsOf = (values: Bytes[]): Bytes[] =>
  OPTIONS.flatMap(({ name, usual }, at) => [name, values[at] || usual]);

export const nameOf = (tenant: Fields): Bytes => asBytes(tenant.get("name"));

export function creating(client: Client): Question {
  const hint = "A user joins it by the ACL rule namespace:NAME.";
  return {
    title: "New tenant",
    fields: [{ label: "Name", kind: "word", hint }, ...fieldsOf()],
    verb: "Create",
    submit: (name, ...values) => client.call("TENANT", "CREATE", name, ...wordsOf(values)),
  };
}

export function altering(client: Client, tenant: Fields): Question {
  return {
    title: `Quotas of ${nameOf(tenant)}`,
    fields: fieldsOf(tenant),
    verb: "Save",
    submit: (...values) => client.call("TENANT", "ALTER", nameOf(tenant), ...wordsOf(values)),
  };
}

const CONSEQUENCES = {
  Drop: "All its data are deleted, and its clients are disconnected.",
  Erase: "It is dropped, and the store rewrites its files until none has its data.",
};

export function removing(client: Client, tenant: Fields, verb: "Drop" | "Erase"): Question {
  return {
    title: `${verb} ${nameOf(tenant)}?`,
    text: CONSEQUENCES[verb],
    fields: [{ label: "Its name, to confirm", kind: "word" }],
    verb,
    isDestructive: true,
    submit: async (name) => {
      if (name !== nameOf(tenant)) throw new Error("That is not its name.");
      return client.call("TENANT", verb, name);
    },
  };
}
