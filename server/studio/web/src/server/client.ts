// Sends commands to the server, as the user who is logged in.

import { fromArray } from "../text/bytes";
import { type Command, Parser, Push, type Reply, ReplyError, asList, encode } from "./resp";
import { post } from "./session";

const newName = (): string => Math.random().toString(36).slice(2);

/** The connection for this tab's edits, of which there is one at a time. */
let editsName = newName();

export async function repliesOf(response: Response): Promise<Reply[]> {
  const bytes = fromArray(new Uint8Array(await response.arrayBuffer()));
  return new Parser().feed(bytes).filter((reply) => !(reply instanceof Push));
}

function throwFirstError(replies: Reply[]): Reply[] {
  const error = replies.find((reply) => reply instanceof ReplyError);
  if (error) throw error;
  return replies;
}

/** Each call may take another connection. */
export class Client {
  constructor(
    readonly database: number,
    readonly signal?: AbortSignal,
  ) {}

  /** A client whose requests end with the signal. A browser has only six connections to spare. */
  until(signal: AbortSignal): Client {
    return new Client(this.database, signal);
  }

  /** Errors are among the replies. */
  async attempt(commands: Command[], signal = this.signal): Promise<Reply[]> {
    if (commands.length === 0) return [];
    return repliesOf(await post(`commands?db=${this.database}`, encode(commands), signal));
  }

  async callAll(commands: Command[], signal?: AbortSignal): Promise<Reply[]> {
    return throwFirstError(await this.attempt(commands, signal));
  }

  async call(...command: Command): Promise<Reply> {
    const [reply] = await this.callAll([command]);
    return reply ?? null;
  }

  /** Runs the commands as a transaction, if `check` finds the key as the user saw it. */
  async callIf(
    key: string,
    check: (client: Client) => Promise<void>,
    commands: Command[],
  ): Promise<void> {
    const connection = new Connection(this.database, editsName);
    // An edit that fails may leave its connection within a transaction.
    editsName = newName();
    await connection.call("WATCH", key);
    connection.hasState = true;
    await check(connection);
    // If MULTI is refused, the commands must not follow it.
    await connection.call("MULTI");
    const replies = await connection.callAll([...commands, ["EXEC"]]);
    if (replies.at(-1) === null) throw changedMeanwhile();
    throwFirstError(asList(replies.at(-1)));
    editsName = connection.name;
  }

  /** For SUBSCRIBE and MONITOR. It returns when the server closes the connection. */
  async listen(
    command: Command,
    take: (replies: Reply[]) => void,
    signal: AbortSignal,
  ): Promise<void> {
    const response = await post(`stream?db=${this.database}`, encode([command]), signal);
    const reader = response.body!.getReader();
    const parser = new Parser();
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      take(throwFirstError(parser.feed(fromArray(chunk.value))));
    }
  }
}

export function changedMeanwhile(): Error {
  return new Error("The key has changed meanwhile, so nothing was written. Reload it.");
}

/** A client that keeps its connection. */
export class Connection extends Client {
  private serial: string | null = null;
  /** While this is set, a call fails rather than take a new connection. */
  hasState = false;

  constructor(
    database: number,
    readonly name = newName(),
  ) {
    super(database);
  }

  override async attempt(commands: Command[], signal?: AbortSignal): Promise<Reply[]> {
    const serial = this.hasState && this.serial !== null ? `&serial=${this.serial}` : "";
    const path = `commands?db=${this.database}&connection=${this.name}${serial}`;
    const response = await post(path, encode(commands), signal);
    this.serial = response.headers.get("ferrokit-serial");
    return repliesOf(response);
  }
}
