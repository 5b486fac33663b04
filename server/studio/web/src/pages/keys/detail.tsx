// The right half of the page: one key, and what can be done to a key of any type.

import type { VNode } from "preact";
import type { Client } from "../../server/client";
import { asBytes, asNumber } from "../../server/resp";
import type { Bytes } from "../../text/bytes";
import { formatSeconds, formatSize } from "../../text/format";
import { type Question, askThen } from "../../ui/dialog";
import { useLoad, useServer } from "../../ui/loading";
import { Button } from "../../ui/parts";
import { goTo, linkWith } from "../../ui/route";
import { Empty, Loaded } from "../../ui/states";
import { Text } from "../../ui/text";
import { TYPES, TypeBadge } from "./types";

const SAME_SLOT =
  "In a cluster, both names must have the same slot, as with the same {tag} in them.";

interface About {
  type: Bytes;
  /** Negative for a key that does not expire. */
  seconds: number;
  size: number | null;
}

async function loadAbout(client: Client, name: Bytes): Promise<About> {
  // Alone, because each command waits long for a shard that is down.
  const type = await client.call("TYPE", name);
  const [seconds, size] = await client.attempt([
    ["TTL", name],
    ["MEMORY", "USAGE", name],
  ]);
  return {
    type: asBytes(type),
    seconds: asNumber(seconds),
    size: typeof size === "number" ? size : null,
  };
}

function expiryQuestion(client: Client, name: Bytes, seconds: number): Question {
  return {
    title: "Set the expiry",
    fields: [
      {
        label: "Seconds from now",
        kind: "word",
        initial: seconds > 0 ? String(seconds) : "",
        hint: "Leave it empty for a key that never expires.",
      },
    ],
    verb: "Save",
    submit: async (wanted) => {
      if (wanted === "") return client.call("PERSIST", name);
      if (!(Number(wanted) > 0))
        throw new Error("Give a positive number: any other would delete the key at once.");
      return client.call("EXPIRE", name, wanted);
    },
  };
}

export function Detail({ name, onListChange }: { name: Bytes; onListChange: () => void }): VNode {
  const { client, isCluster } = useServer();
  const load = useLoad((signal) => loadAbout(client.until(signal), name), []);
  const close = (): void => goTo(linkWith({ key: undefined }));
  const renaming: Question = {
    title: "Rename the key",
    fields: [{ label: "New name", initial: name, hint: isCluster ? SAME_SLOT : undefined }],
    verb: "Rename",
    submit: async (wanted) => {
      if ((await client.call("RENAMENX", name, wanted)) === 0)
        throw new Error("A key of this name exists already.");
      goTo(linkWith({ key: wanted }));
    },
  };
  const deleting: Question = {
    title: "Delete this key?",
    text: (
      <>
        <Text bytes={name} />
        <p>This cannot be undone.</p>
      </>
    ),
    verb: "Delete",
    isDestructive: true,
    submit: () => client.call("UNLINK", name).then(close),
  };
  const about = load.value?.type === "none" ? undefined : load.value;
  return (
    <>
      <header>
        <span class="back">
          <Button label="Back to the keys" icon="left" look="bare" onClick={close} />
        </span>
        <h2>
          <Text bytes={name} />
        </h2>
        <div class="tools">
          <Button label="Reload" icon="reload" look="bare" onClick={load.reload} />
          {about && (
            <>
              <Button
                label="Expiry"
                icon="clock"
                look="bare"
                onClick={() => askThen(expiryQuestion(client, name, about.seconds), load.reload)}
              />
              <Button
                label="Rename"
                icon="edit"
                look="bare"
                onClick={() => askThen(renaming, onListChange)}
              />
              <Button
                label="Delete the key"
                icon="remove"
                look="bare"
                onClick={() => askThen(deleting, onListChange)}
              />
            </>
          )}
        </div>
      </header>
      <Loaded load={load}>
        {(about) =>
          about.type === "none" ? (
            <Empty title="This key does not exist">
              <p>It may have expired, or lost its last element.</p>
            </Empty>
          ) : (
            <Value name={name} about={about} onChange={load.reload} />
          )
        }
      </Loaded>
    </>
  );
}

function Value({
  name,
  about,
  onChange,
}: {
  name: Bytes;
  about: About;
  onChange: () => void;
}): VNode {
  const View = TYPES.get(about.type)?.View;
  return (
    <>
      <p class="about">
        <TypeBadge type={about.type} />
        {about.size !== null && <span>{formatSize(about.size)}</span>}
        {about.seconds >= 0 && <span>Expires in {formatSeconds(about.seconds)}</span>}
        {about.seconds === -1 && <span>Never expires</span>}
      </p>
      {View ? (
        <View name={name} revision={about} onChange={onChange} />
      ) : (
        <Empty title="The studio has no viewer for this type">
          <p>Its commands work in the console.</p>
        </Empty>
      )}
    </>
  );
}
