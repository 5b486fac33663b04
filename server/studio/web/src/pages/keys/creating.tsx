// The two dialogs that make a key: one for its type, and one for its name and first value.

import type { VNode } from "preact";
import type { Client } from "../../server/client";
import type { Bytes } from "../../text/bytes";
import { ask } from "../../ui/dialog";
import { type KeyType, TYPES } from "./types";

async function askForType(): Promise<KeyType | undefined> {
  let chosen: KeyType | undefined;
  const button = (type: KeyType): VNode => (
    <button class="button" onClick={() => (chosen = type)}>
      {type.name}
    </button>
  );
  await ask({
    title: "The type of the new key",
    text: <div class="choices">{[...TYPES.values()].map(button)}</div>,
  });
  return chosen;
}

/** The name of the key, or `null` if the user has made none. */
export async function askForNewKey(client: Client): Promise<Bytes | null> {
  const type = await askForType();
  if (!type) return null;
  let created: Bytes | null = null;
  await ask({
    title: `New key: ${type.name}`,
    fields: [{ label: "Key" }, ...type.creation.fields],
    verb: "Create",
    submit: async (key, ...values) => {
      const checkAbsent = async (connection: Client): Promise<void> => {
        if (await connection.call("EXISTS", key))
          throw new Error("A key of this name exists already.");
      };
      await client.callIf(key, checkAbsent, [type.creation.command(key, ...values)]);
      created = key;
    },
  });
  return created;
}
