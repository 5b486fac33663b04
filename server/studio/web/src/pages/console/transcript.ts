// Runs the console's commands, and keeps them with their replies.

import { Client, Connection } from "../../server/client";
import { Push, type Reply } from "../../server/resp";
import type { Bytes } from "../../text/bytes";
import { splitLine } from "../../text/words";
import { ask } from "../../ui/dialog";
import { asError } from "../../ui/loading";
import { goTo, linkWith } from "../../ui/route";
import { riskOf } from "./risks";

const ENTRIES_MAX = 100;
const MESSAGES_MAX = 100;
const LISTENING = /^([PS]?SUBSCRIBE|MONITOR)$/;

export interface Entry {
  id: number;
  line: string;
  reply?: Reply;
  /** Present while the command runs. */
  stop?: () => void;
}

class Transcript {
  entries: Entry[] = [];
  onChange = (): void => {};
  isInTransaction = false;
  private connection = new Connection(0);
  private isWatching = false;
  private hasOwnUser = false;
  private lastId = 0;

  get isBusy(): boolean {
    return this.entries.some((entry) => entry.stop);
  }

  clear(): void {
    this.entries = this.entries.filter((entry) => entry.stop);
    this.onChange();
  }

  /** Tells whether the command has succeeded. */
  async run(line: string, database: number): Promise<boolean> {
    const aborter = new AbortController();
    const entry: Entry = {
      id: ++this.lastId,
      line: line.replace(/^(\s*auth)\s.*/is, "$1 …"),
      stop: () => aborter.abort(),
    };
    this.entries = [...this.entries, entry].slice(-ENTRIES_MAX);
    this.onChange();
    try {
      this.select(database);
      entry.reply = await this.dispatch(splitLine(line), entry, aborter.signal);
    } catch (thrown) {
      entry.reply = asError(thrown);
    }
    entry.stop = undefined;
    this.onChange();
    return !(entry.reply instanceof Error);
  }

  private select(database: number): void {
    if (database === this.connection.database) return;
    const hadState = this.connection.hasState;
    this.reconnect(database);
    if (hadState)
      throw new Error("Not sent: a transaction or AUTH has ended with the change of the database.");
  }

  private reconnect(database: number): void {
    this.connection = new Connection(database);
    this.isInTransaction = false;
    this.isWatching = false;
    this.hasOwnUser = false;
  }

  private async dispatch(words: Bytes[], entry: Entry, signal: AbortSignal): Promise<Reply> {
    const name = words[0]?.toUpperCase() ?? "";
    const risk = riskOf(words);
    if (
      risk &&
      !(await ask({ title: `Run ${name}?`, text: risk, verb: "Run", isDestructive: true }))
    ) {
      throw new Error("Not sent.");
    }
    if (LISTENING.test(name)) return this.listen(words, entry, signal);
    if (/^[PS]?UNSUBSCRIBE$/.test(name))
      throw new Error("A subscription ends with its Stop button.");
    if (name === "SELECT" && this.connection.hasState) {
      throw new Error("Each database has its own connection here. End the transaction, or RESET.");
    }
    const reply = await this.send(words, signal);
    if (!(reply instanceof Error) || name === "EXEC") this.follow(name, words);
    return reply;
  }

  private async send(words: Bytes[], signal: AbortSignal): Promise<Reply> {
    try {
      const [reply] = await this.connection.attempt([words], signal);
      return reply ?? null;
    } catch (thrown) {
      const hadState = this.connection.hasState;
      this.reconnect(this.connection.database);
      throw hadState
        ? new Error(`${asError(thrown).message} A transaction or AUTH has ended with it.`)
        : thrown;
    }
  }

  /** Keeps track of what a new connection would lack. */
  private follow(name: string, words: Bytes[]): void {
    if (name === "MULTI") this.isInTransaction = true;
    if (name === "WATCH") this.isWatching = true;
    if (name === "AUTH" || (name === "HELLO" && words.length > 2)) this.hasOwnUser = true;
    if (name === "EXEC" || name === "DISCARD") this.isInTransaction = false;
    if (name === "EXEC" || name === "DISCARD" || name === "UNWATCH") this.isWatching = false;
    if (name === "RESET" || name === "QUIT" || name === "SELECT")
      this.reconnect(this.connection.database);
    if (name === "SELECT") goTo(linkWith({ db: words[1] }));
    this.connection.hasState = this.isInTransaction || this.isWatching || this.hasOwnUser;
  }

  private async listen(words: Bytes[], entry: Entry, signal: AbortSignal): Promise<Reply> {
    let messages: Reply[] = [];
    const take = (replies: Reply[]): void => {
      const plain = replies.map((reply) => (reply instanceof Push ? reply.items : reply));
      messages = [...messages, ...plain].slice(-MESSAGES_MAX);
      entry.reply = messages;
      this.onChange();
    };
    await new Client(this.connection.database).listen(words, take, signal).catch((thrown) => {
      if (!signal.aborted) throw thrown;
    });
    return messages;
  }
}

/** It outlasts a visit to another page. */
export const transcript = new Transcript();
