// The commands with which the elements of each type are read and changed.

import type { VNode } from "preact";
import { type Client, changedMeanwhile } from "../../server/client";
import {
  type Command,
  type Reply,
  asBytes,
  asList,
  asMap,
  asNumber,
  asPairs,
  asWords,
  parseDouble,
} from "../../server/resp";
import { scan } from "../../server/scanning";
import { type Bytes, toText } from "../../text/bytes";
import { literalOf, patternOf } from "../../text/filters";
import { formatNumber, formatTime } from "../../text/format";
import { splitLine } from "../../text/words";
import { ask } from "../../ui/dialog";
import type { Field } from "../../ui/editor";
import { asError } from "../../ui/loading";
import { Button } from "../../ui/parts";
import { Failure } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { LongText, Text } from "../../ui/text";
import type { Collection, Element, Page, Place, Request } from "./elements";

const VALUE: Field = { label: "Value", kind: "lines" };
/** A filtered scan looks at so many elements for each that a page has room for. */
const SOUGHT_FACTOR = 10;
/** Of a value, in a page of a hash that was too long. */
const LISTED_BYTES_MAX = 16 << 10;
const ARRAY_INDEX_MAX = "18446744073709551614";

function column(title: string, at: number, look?: Column<Element>["look"]): Column<Element> {
  const cell = ({ [at]: bytes }: Element): VNode =>
    bytes === undefined ? <span class="note">left out</span> : <LongText bytes={bytes} />;
  return { title, look, cell };
}

/** For elements whose name begins with Unix milliseconds. */
const TIME: Column<Element> = {
  title: "Time",
  look: "aside",
  cell: ([id]) => <span class="muted">{formatTime(parseInt(id))}</span>,
};

const asElements = (reply: Reply): Element[] =>
  asList(reply).map((words) => asWords(words) as Element);

function lengthBy(command: string): Collection["length"] {
  return async ({ client, key }) => asNumber(await client.call(command, key));
}

function removeBy(command: string): Collection["remove"] {
  return ({ client, key }, [id]) => client.call(command, key, id);
}

async function scanPage(
  command: string,
  width: 1 | 2,
  request: Request,
  ...flags: Command
): Promise<Page> {
  const { client, key, cursor, sought, count } = request;
  const options = [
    "MATCH",
    patternOf(sought),
    "COUNT",
    sought ? count * SOUGHT_FACTOR : count,
    ...flags,
  ];
  const { words, next } = await scan(client, [command, key], cursor ?? "0", options, count * width);
  const elements =
    width === 1 ? words.map((word): Element => [word]) : (asPairs(words) as Element[]);
  return { elements, next };
}

/** One to spare tells whether more follow. A page of one does without: two may be too long. */
const withSpare = (count: number): number => (count === 1 ? 1 : count + 1);

/** Of elements that were asked for `withSpare`. `after` makes the cursor from the last name. */
function pageOf(found: Element[], count: number, after: (name: Bytes) => Bytes | null): Page {
  const elements = found.slice(0, count);
  return { elements, next: found.length < withSpare(count) ? null : after(elements.at(-1)![0]) };
}

const indexAfter = (index: Bytes): Bytes | null =>
  index === ARRAY_INDEX_MAX ? null : String(BigInt(index) + 1n);

const excluding = (name: Bytes): Bytes => `(${name}`;

/** Shows in a dialog what is read on request. */
async function show(title: string, content: Promise<VNode>): Promise<void> {
  await ask({ title, text: await content.catch((thrown) => <Failure error={asError(thrown)} />) });
}

/** Runs the commands only if `read` still gives what the user has seen. */
function ifUnchanged(
  { client, key }: Place,
  read: Command,
  seen: Bytes | undefined,
  commands: Command[],
): Promise<void> {
  const check = async (connection: Client): Promise<void> => {
    const reply = await connection.call(...read);
    if (reply === null || asBytes(reply) !== seen) throw changedMeanwhile();
  };
  return client.callIf(key, check, commands);
}

function startOf({ cursor, sought }: Request): number {
  const start = Number(cursor ?? sought);
  if (!Number.isSafeInteger(start) || start < 0)
    throw new Error("A position is a whole number from 0.");
  return start;
}

async function pageOfShortValues(request: Request): Promise<Page> {
  const { client, key } = request;
  const { elements, next } = await scanPage("HSCAN", 1, request, "NOVALUES");
  const lengths = await client.callAll(elements.map(([field]) => ["HSTRLEN", key, field]));
  const short = elements.filter((_, at) => asNumber(lengths[at]) <= LISTED_BYTES_MAX);
  const values = await client.callAll(short.map(([field]) => ["HGET", key, field]));
  short.forEach((element, at) => element.push(asBytes(values[at])));
  return { elements, next, note: "These values are large, so this page leaves out the long ones." };
}

async function valueOfField({ client, key }: Place, [field]: Element): Promise<VNode> {
  return <LongText bytes={asBytes(await client.call("HGET", key, field))} />;
}

export const HASH: Collection = {
  noun: ["field", "fields"],
  finder: "Fields by prefix or pattern",
  columns: [column("Field", 0), column("Value", 1)],
  length: lengthBy("HLEN"),
  page: (request) => scanPage("HSCAN", 2, request),
  lighterPage: pageOfShortValues,
  adding: {
    fields: [{ label: "Field" }, VALUE],
    command: (key, field, value) => ["HSETNX", key, field, value],
    refusesByZero: true,
  },
  editing: {
    field: VALUE,
    save: (place, [field, old], value) =>
      ifUnchanged(place, ["HGET", place.key, field], old, [
        ["HSETEX", place.key, "KEEPTTL", "FIELDS", 1, field, value],
      ]),
  },
  remove: removeBy("HDEL"),
  moreTools: (place, element) =>
    element.length === 1 && (
      <Button
        label="Show the value"
        icon="search"
        look="bare"
        onClick={() => show("The value", valueOfField(place, element))}
      />
    ),
};

export const SET: Collection = {
  noun: ["member", "members"],
  finder: "Members by prefix or pattern",
  columns: [column("Member", 0)],
  length: lengthBy("SCARD"),
  page: (request) => scanPage("SSCAN", 1, request),
  lighterPage: async (request) => {
    const { client, key, sought, count } = request;
    if (sought) return scanPage("SSCAN", 1, request);
    const members = asWords(await client.call("SRANDMEMBER", key, count));
    const note = "These members are large, so this is a random sample. The filter finds others.";
    return { elements: members.map((member) => [member]), next: null, note };
  },
  adding: {
    fields: [{ label: "Member" }],
    command: (key, member) => ["SADD", key, member],
    refusesByZero: true,
  },
  remove: removeBy("SREM"),
};

export const SORTED_SET: Collection = {
  noun: ["member", "members"],
  finder: "Members by prefix or pattern",
  columns: [column("Member", 0), column("Score", 1, "figure")],
  length: lengthBy("ZCARD"),
  page: async (request) => {
    const { client, key, sought, count } = request;
    if (sought) {
      // ZSCAN gives scores as text, with other digits than ZSCORE.
      const { elements, next } = await scanPage("ZSCAN", 2, request);
      return {
        elements: elements.map(([member, score = ""]) => [member, asBytes(parseDouble(score))]),
        next,
      };
    }
    const start = startOf(request);
    const found = await client.call(
      "ZRANGE",
      key,
      start,
      start + withSpare(count) - 1,
      "WITHSCORES",
    );
    return pageOf(asElements(found), count, () => String(start + count));
  },
  adding: {
    fields: [{ label: "Member" }, { label: "Score", kind: "word", initial: "0" }],
    command: (key, member, score) => ["ZADD", key, "NX", score, member],
    refusesByZero: true,
  },
  editing: {
    field: { label: "Score", kind: "word" },
    save: (place, [member, old], score) =>
      ifUnchanged(place, ["ZSCORE", place.key, member], old, [["ZADD", place.key, score, member]]),
  },
  remove: removeBy("ZREM"),
};

/** What lists and arrays share. The two commands read and write the value at an index. */
function indexedBy(
  get: string,
  set: string,
): Pick<Collection, "noun" | "finder" | "columns" | "editing"> {
  return {
    noun: ["element", "elements"],
    finder: "From index",
    columns: [column("Index", 0, "tight"), column("Value", 1)],
    editing: {
      field: VALUE,
      save: (place, [index, old], value) =>
        ifUnchanged(place, [get, place.key, index], old, [[set, place.key, index, value]]),
    },
  };
}

export const LIST: Collection = {
  ...indexedBy("LINDEX", "LSET"),
  length: lengthBy("LLEN"),
  page: async (request) => {
    const { client, key, count } = request;
    const start = startOf(request);
    const values = asWords(await client.call("LRANGE", key, start, start + withSpare(count) - 1));
    return pageOf(
      values.map((value, at) => [String(start + at), value]),
      count,
      indexAfter,
    );
  },
  adding: {
    fields: [{ ...VALUE, hint: "It is added at the end." }],
    command: (key, value) => ["RPUSH", key, value],
  },
  // A list has no command that removes by index.
  remove: (place, [index, old]) => {
    const { key } = place;
    const marker = `removed-${crypto.getRandomValues(new Uint32Array(4)).join("-")}`;
    return ifUnchanged(place, ["LINDEX", key, index], old, [
      ["LSET", key, index, marker],
      ["LREM", key, 1, marker],
    ]);
  },
};

export const ARRAY: Collection = {
  ...indexedBy("ARGET", "ARSET"),
  length: lengthBy("ARCOUNT"),
  page: async ({ client, key, cursor, sought, count }) => {
    const found = await client.call(
      "ARSCAN",
      key,
      cursor ?? (sought || 0),
      ARRAY_INDEX_MAX,
      "LIMIT",
      withSpare(count),
    );
    return pageOf(asElements(found), count, indexAfter);
  },
  adding: {
    fields: [{ label: "Index", kind: "word", initial: "0" }, VALUE],
    command: (key, index, value) => ["ARSET", key, index, value],
    exists: async ({ client, key }, index) => (await client.call("ARGET", key, index)) !== null,
  },
  remove: removeBy("ARDEL"),
};

function fieldsOfEntry([, ...words]: Element): VNode {
  const pair = ([field, value]: [Bytes, unknown]): VNode => (
    <span class="pair">
      <span class="muted">
        <Text bytes={field} />
      </span>{" "}
      <LongText bytes={value as Bytes} />
    </span>
  );
  return <>{asPairs(words).map(pair)}</>;
}

export const STREAM: Collection = {
  noun: ["entry", "entries"],
  finder: "Back from ID",
  columns: [column("ID", 0, "tight"), TIME, { title: "Fields", cell: fieldsOfEntry }],
  length: lengthBy("XLEN"),
  page: async ({ client, key, cursor, sought, count }) => {
    const entries = asList(
      await client.call(
        "XREVRANGE",
        key,
        cursor ?? (sought || "+"),
        "-",
        "COUNT",
        withSpare(count),
      ),
    );
    return pageOf(
      entries.map(asList).map(([id, fields]) => [asBytes(id), ...asWords(fields)]),
      count,
      excluding,
    );
  },
  adding: {
    fields: [
      {
        label: "Fields and values",
        kind: "word",
        hint: 'As in the console: city Toledo note "two words"',
      },
    ],
    command: (key, line) => ["XADD", key, "*", ...splitLine(toText(line))],
  },
  remove: removeBy("XDEL"),
};

export const SERIES: Collection = {
  noun: ["sample", "samples"],
  finder: "Back from timestamp",
  columns: [column("Timestamp", 0, "tight"), TIME, column("Value", 1, "figure")],
  length: async ({ client, key }) =>
    asNumber(asMap(await client.call("TS.INFO", key)).get("totalSamples")),
  page: async ({ client, key, cursor, sought, count }) => {
    const samples = await client.call(
      "TS.REVRANGE",
      key,
      "-",
      cursor ?? (sought || "+"),
      "COUNT",
      withSpare(count),
    );
    return pageOf(asElements(samples), count, (time) =>
      time === "0" ? null : String(BigInt(time) - 1n),
    );
  },
  adding: {
    fields: [
      { label: "Timestamp", kind: "word", initial: "*", hint: "Unix milliseconds, or * for now." },
      { label: "Value", kind: "word" },
    ],
    command: (key, time, value) => ["TS.ADD", key, time, value, "ON_DUPLICATE", "BLOCK"],
  },
  editing: {
    field: { label: "Value", kind: "word" },
    save: (place, [time, old], value) =>
      ifUnchanged(place, ["TS.RANGE", place.key, time, time], `${time} ${old}`, [
        ["TS.ADD", place.key, time, value, "ON_DUPLICATE", "LAST"],
      ]),
  },
  remove: ({ client, key }, [time]) => client.call("TS.DEL", key, time, time),
};

async function neighboursOf({ client, key }: Place, [name]: Element): Promise<VNode> {
  const [vector, similar] = await client.callAll([
    ["VEMB", key, name],
    ["VSIM", key, "ELE", name, "WITHSCORES", "COUNT", 10],
  ]);
  const rows = asPairs(similar).map(([name, score]): Element => [
    name,
    formatNumber(asNumber(score)),
  ]);
  const components = asList(vector).map((component) => formatNumber(asNumber(component)));
  return (
    <>
      <p>
        <Text bytes={`[${components.join(", ")}]`} />
      </p>
      <Table
        columns={[column("Nearest elements", 0), column("Similarity", 1, "figure")]}
        rows={rows}
      />
    </>
  );
}

export const VECTOR_SET: Collection = {
  noun: ["element", "elements"],
  finder: "From name",
  columns: [column("Element", 0), column("Attributes", 1)],
  length: lengthBy("VCARD"),
  page: async ({ client, key, cursor, sought, count }) => {
    const from = cursor ?? (sought ? `[${literalOf(sought)}` : "-");
    const names = asWords(await client.call("VRANGE", key, from, "+", withSpare(count)));
    const attributes = await client.callAll(names.map((name) => ["VGETATTR", key, name]));
    return pageOf(
      names.map((name, at) => [name, asBytes(attributes[at])]),
      count,
      excluding,
    );
  },
  adding: {
    fields: [
      { label: "Element" },
      { label: "Vector", kind: "word", hint: "Numbers, with spaces or commas between them." },
    ],
    command: (key, name, vector) => {
      const components = vector.match(/[^\s,[\]]+/g) ?? [];
      return ["VADD", key, "VALUES", components.length, ...components, name];
    },
    exists: async ({ client, key }, name) => Boolean(await client.call("VISMEMBER", key, name)),
  },
  editing: {
    field: { label: "Attributes as JSON", kind: "lines" },
    save: ({ client, key }, [name], json) => client.call("VSETATTR", key, name, json),
  },
  remove: removeBy("VREM"),
  moreTools: (place, element) => (
    <Button
      label="Neighbours"
      icon="topology"
      look="bare"
      onClick={() => show("The vector and its neighbours", neighboursOf(place, element))}
    />
  ),
};
