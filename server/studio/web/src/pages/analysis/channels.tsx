// A live view of the messages of channels.

import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Push, type Reply, asWords } from "../../server/resp";
import type { Bytes } from "../../text/bytes";
import { hasWildcard, literalOf, readFilter } from "../../text/filters";
import { formatCount, formatTime } from "../../text/format";
import { type Question, ask } from "../../ui/dialog";
import { asError, useClient } from "../../ui/loading";
import { Badge, Button, Card, Form, Input } from "../../ui/parts";
import { Empty, Failure } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { LongText, Text } from "../../ui/text";

const SHOWN_MAX = 200;
/** A busy channel must not make the page draw for each message. */
const DRAW_EVERY_MS = 200;

interface Message {
  timeMs: number;
  channel: Bytes;
  body: Bytes;
}

interface Heard {
  newest: Message[];
  count: number;
  isListening: boolean;
  error?: Error;
}

const COLUMNS: Column<Message>[] = [
  {
    title: "Received",
    look: "aside",
    cell: ({ timeMs }) => <span class="muted">{formatTime(timeMs)}</span>,
  },
  { title: "Channel", cell: ({ channel }) => <Text bytes={channel} /> },
  { title: "Message", cell: ({ body }) => <LongText bytes={body} /> },
];

function messagesOf(reply: Reply): Message[] {
  const words = reply instanceof Push ? asWords(reply.items) : [];
  return words[0]?.endsWith("message")
    ? [{ timeMs: Date.now(), channel: words.at(-2)!, body: words.at(-1)! }]
    : [];
}

function useMessages(pattern: Bytes | null): Heard {
  const client = useClient();
  const [shown, setShown] = useState<Heard>({ newest: [], count: 0, isListening: false });
  useEffect(() => {
    if (pattern === null) return;
    let heard: Heard = { newest: [], count: 0, isListening: false };
    const take = (replies: Reply[]): void => {
      const messages = replies.flatMap(messagesOf).reverse();
      heard = {
        newest: [...messages, ...heard.newest].slice(0, SHOWN_MAX),
        count: heard.count + messages.length,
        isListening: true,
      };
    };
    const fail = (thrown: unknown): void => {
      heard = { ...heard, isListening: false, error: asError(thrown) };
    };
    const aborter = new AbortController();
    // The ACL may allow a channel, and yet no pattern.
    const command = hasWildcard(pattern)
      ? ["PSUBSCRIBE", pattern]
      : ["SUBSCRIBE", literalOf(pattern)];
    client
      .listen(command, take, aborter.signal)
      .then(
        () =>
          fail(
            "The server has closed the connection. It does that if messages come faster than the page takes them.",
          ),
        fail,
      );
    const timer = setInterval(() => setShown(heard), DRAW_EVERY_MS);
    return () => {
      clearInterval(timer);
      aborter.abort();
      setShown({ ...heard, isListening: false });
    };
  }, [pattern]);
  return shown;
}

export function Channels(): VNode {
  const client = useClient();
  const [draft, setDraft] = useState("");
  const [pattern, setPattern] = useState<Bytes | null>(null);
  const { newest, count, isListening, error } = useMessages(pattern);
  const publishing: Question = {
    title: "Publish a message",
    fields: [{ label: "Channel" }, { label: "Message", kind: "lines" }],
    verb: "Publish",
    submit: (channel, message) => client.call("PUBLISH", channel, message),
  };
  const none = isListening ? (
    <Empty icon="clock" title="Waiting for messages" />
  ) : (
    <Empty icon="overview" title="Watch messages go by">
      <p>They are shown from the moment you listen.</p>
    </Empty>
  );
  return (
    <Card>
      <Form class="toolbar" onSubmit={() => setPattern(readFilter(draft) || "*")}>
        <Input
          label="Channels"
          placeholder="All channels, or a name or pattern"
          value={draft}
          onInput={setDraft}
        />
        {pattern === null ? (
          <Button key="listen" label="Listen" icon="play" look="primary" />
        ) : (
          <Button key="stop" label="Stop" icon="stop" onClick={() => setPattern(null)} />
        )}
        <Button label="Publish" onClick={() => ask(publishing)} />
      </Form>
      <Failure error={error} />
      {count > 0 && (
        <div class="toolbar">
          {isListening && <Badge tone="good">live</Badge>}
          <small>{formatCount(count, "message")}, the newest first</small>
        </div>
      )}
      <Table columns={COLUMNS} rows={newest} empty={none} />
    </Card>
  );
}
