// The viewer of streams: their entries, and their consumer groups.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { asBytes, asList, asMap, asNumber } from "../../server/resp";
import type { Bytes } from "../../text/bytes";
import { formatSeconds } from "../../text/format";
import { type Question, askThen } from "../../ui/dialog";
import { useClient } from "../../ui/loading";
import { Button, Switch } from "../../ui/parts";
import { type Fields, figureColumn, textColumn } from "../../ui/records";
import { Empty, Loaded } from "../../ui/states";
import { Table } from "../../ui/table";
import { Text } from "../../ui/text";
import { STREAM } from "./collections";
import { Elements } from "./elements";
import { type ViewerProps, useRevised } from "./viewer";

const PENDING_SHOWN = 50;

const formatIdle = (ms: number): string => formatSeconds(ms / 1000);

export function StreamViewer(props: ViewerProps): VNode {
  const [part, setPart] = useState("Entries");
  return (
    <>
      <div class="toolbar">
        <Switch label="Part" options={["Entries", "Groups"]} chosen={part} onChoose={setPart} />
      </div>
      {part === "Entries" ? <Elements {...props} collection={STREAM} /> : <Groups {...props} />}
    </>
  );
}

function Groups(props: ViewerProps): VNode {
  const { name, revision, onChange } = props;
  const client = useClient();
  const [chosen, setChosen] = useState<Bytes>();
  const load = useRevised(
    async () => asList(await client.call("XINFO", "GROUPS", name)).map(asMap),
    [],
    revision,
  );
  const creating: Question = {
    title: "New consumer group",
    fields: [
      { label: "Name" },
      { label: "After ID", kind: "word", initial: "$", hint: "0 for all entries, $ for new ones." },
    ],
    verb: "Create",
    submit: (group, id) => client.call("XGROUP", "CREATE", name, group, id),
  };
  const tools = (fields: Fields): VNode => {
    const group = asBytes(fields.get("name"));
    const removing: Question = {
      title: "Remove this group?",
      text: (
        <>
          <Text bytes={group} />
          <p>Its position and its pending entries are lost.</p>
        </>
      ),
      verb: "Remove",
      isDestructive: true,
      submit: () => client.call("XGROUP", "DESTROY", name, group),
    };
    return (
      <>
        <Button label="Consumers" onClick={() => setChosen(group)} />
        <Button
          label="Remove"
          icon="remove"
          look="bare"
          onClick={() => askThen(removing, onChange)}
        />
      </>
    );
  };
  return (
    <Loaded load={load}>
      {(groups) => (
        <>
          <Table
            columns={[
              textColumn("Group", "name"),
              textColumn("Last delivered", "last-delivered-id"),
              figureColumn("Consumers", "consumers"),
              figureColumn("Pending", "pending"),
              figureColumn("Lag", "lag"),
              { title: "", look: "tools", cell: tools },
            ]}
            rows={groups}
            empty={
              <Empty title="No consumer groups">
                <p>A group shares the entries among its consumers.</p>
              </Empty>
            }
          />
          <div class="toolbar">
            <Button label="New group" icon="add" onClick={() => askThen(creating, onChange)} />
          </div>
          {groups.some((group) => group.get("name") === chosen) && (
            <Group {...props} group={chosen!} />
          )}
        </>
      )}
    </Loaded>
  );
}

function Group({ name, revision, onChange, group }: ViewerProps & { group: Bytes }): VNode {
  const client = useClient();
  const commands = [
    ["XINFO", "CONSUMERS", name, group],
    ["XPENDING", name, group, "-", "+", PENDING_SHOWN],
  ];
  const load = useRevised(() => client.callAll(commands), [group], revision);
  const acknowledging = (id: Bytes): Question => ({
    title: "Acknowledge this entry?",
    text: (
      <>
        <Text bytes={id} />
        <p>The group will not deliver it again.</p>
      </>
    ),
    verb: "Acknowledge",
    isDestructive: true,
    submit: () => client.call("XACK", name, group, id),
  });
  return (
    <Loaded load={load}>
      {([consumers, pending]) => (
        <>
          <h3>
            Consumers of <Text bytes={group} />
          </h3>
          <Table
            columns={[
              textColumn("Consumer", "name"),
              figureColumn("Pending", "pending"),
              figureColumn("Idle", "idle", formatIdle),
            ]}
            rows={asList(consumers).map(asMap)}
            empty={<Empty title="No consumer has read yet" />}
          />
          <h3>The oldest pending entries</h3>
          <Table
            columns={[
              { title: "ID", cell: ([id]) => <Text bytes={asBytes(id)} /> },
              { title: "Consumer", cell: ([, consumer]) => <Text bytes={asBytes(consumer)} /> },
              { title: "Idle", look: "figure", cell: ([, , idle]) => formatIdle(asNumber(idle)) },
              {
                title: "Deliveries",
                look: "figure",
                cell: ([, , , deliveries]) => asNumber(deliveries),
              },
              {
                title: "",
                look: "tools",
                cell: ([id]) => (
                  <Button
                    label="Acknowledge"
                    icon="check"
                    look="bare"
                    onClick={() => askThen(acknowledging(asBytes(id)), onChange)}
                  />
                ),
              },
            ]}
            rows={asList(pending).map(asList)}
            empty={<Empty icon="check" title="Nothing is pending" />}
          />
        </>
      )}
    </Loaded>
  );
}
