// The viewer of JSON documents: a tree that reads only the branches that are open.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Client, changedMeanwhile } from "../../server/client";
import { type Command, asBytes, asList, asNumber, asWords } from "../../server/resp";
import { type Bytes, fromText } from "../../text/bytes";
import { formatCount, formatNumber, formatSize } from "../../text/format";
import { indentJson } from "../../text/json";
import { type Question, ask, askThen } from "../../ui/dialog";
import { Icon } from "../../ui/icons";
import { asError, useClient } from "../../ui/loading";
import { Pager } from "../../ui/pager";
import { Button, Form, Input } from "../../ui/parts";
import { Empty, Failure, Loaded } from "../../ui/states";
import { LongText, Text } from "../../ui/text";
import { type ViewerProps, useRevised } from "./viewer";

const PAGE_CHILDREN = 100;
const SHOWN_STRING_BYTES_MAX = 2000;
/** JSON.OBJKEYS has no pages. */
const LISTED_MEMBERS_MAX = 10_000;
const EDITED_BYTES_MAX = 1 << 20;

const LENGTH_COMMANDS = new Map([
  ["object", "JSON.OBJLEN"],
  ["array", "JSON.ARRLEN"],
  ["string", "JSON.STRLEN"],
]);

interface Place {
  label: Bytes;
  path: Bytes;
}

interface Node extends Place {
  type: Bytes;
  length: number;
  /** The JSON of a scalar, unless it is long. */
  json?: Bytes;
}

const hasChildren = ({ type }: Node): boolean => type === "object" || type === "array";

/** Each open branch costs requests. */
const isSmall = ({ length }: Node): boolean => length <= 8;

const memberPath = (parent: Bytes, name: Bytes): Bytes => `${parent}[${JSON.stringify(name)}]`;

/** Sends a command for each node that needs one, and hands it the reply. */
async function fillIn(
  client: Client,
  nodes: Node[],
  commandOf: (node: Node) => Command | false,
  take: (node: Node, reply: Bytes) => void,
): Promise<void> {
  const asked = nodes.filter(commandOf);
  const replies = await client.callAll(asked.map((node) => commandOf(node) as Command));
  asked.forEach((node, at) => take(node, asBytes(replies[at])));
}

async function loadNodes(client: Client, key: Bytes, places: Place[]): Promise<Node[]> {
  const nodes = places.map((place): Node => ({ ...place, type: "", length: 0 }));
  await fillIn(
    client,
    nodes,
    ({ path }) => ["JSON.TYPE", key, path],
    (node, type) => (node.type = type),
  );
  // A space stands between the types of several matches.
  if (nodes.some(({ type }) => type.includes(" ")))
    throw new Error("The path must lead to one value.");
  const found = nodes.filter(({ type }) => type !== "");
  await fillIn(
    client,
    found,
    ({ type, path }) => LENGTH_COMMANDS.has(type) && [LENGTH_COMMANDS.get(type)!, key, path],
    (node, length) => (node.length = Number(length)),
  );
  await fillIn(
    client,
    found,
    (node) =>
      !hasChildren(node) && node.length <= SHOWN_STRING_BYTES_MAX && ["JSON.GET", key, node.path],
    (node, matches) => (node.json = matches.slice(1, -1)),
  );
  return found;
}

async function childrenOf(
  client: Client,
  key: Bytes,
  { type, path, length }: Node,
  start: number,
): Promise<Place[]> {
  if (type === "array") {
    const indexes = Array.from(
      { length: Math.min(PAGE_CHILDREN, length - start) },
      (_, at) => start + at,
    );
    return indexes.map((index) => ({ label: String(index), path: `${path}[${index}]` }));
  }
  const [names] = asList(await client.call("JSON.OBJKEYS", key, path));
  return asWords(names)
    .slice(start, start + PAGE_CHILDREN)
    .map((label) => ({ label, path: memberPath(path, label) }));
}

/** The JSON at a path, or only its size if that is large. */
async function readValue(client: Client, key: Bytes, path: Bytes): Promise<Bytes | number> {
  const size = asNumber(asList(await client.call("JSON.DEBUG", "MEMORY", key, path))[0]);
  if (size > EDITED_BYTES_MAX) return size;
  return asBytes(await client.call("JSON.GET", key, path)).slice(1, -1);
}

/** Another client may have moved another element to the same index. */
function ifUnchanged(
  client: Client,
  key: Bytes,
  path: Bytes,
  seen: Bytes | number,
  command: Command,
): Promise<void> {
  const check = async (connection: Client): Promise<void> => {
    if ((await readValue(connection, key, path)) !== seen) throw changedMeanwhile();
  };
  return client.callIf(key, check, [command]);
}

/** The tree may be older than what a dialog is about to show. */
async function readShown(client: Client, key: Bytes, node: Node): Promise<Bytes | number> {
  const value = await readValue(client, key, node.path);
  if (value === "" || value !== (node.json ?? value)) throw changedMeanwhile();
  return value;
}

async function editingQuestion(client: Client, key: Bytes, node: Node): Promise<Question> {
  const { path } = node;
  const seen = await readShown(client, key, node);
  if (typeof seen === "number") {
    throw new Error(`This value has ${formatSize(seen)}. Edit a part of it, or use the console.`);
  }
  return {
    title: "Edit the value",
    text: <Text bytes={path} />,
    fields: [{ label: "JSON", kind: "lines", initial: indentJson(seen) }],
    verb: "Save",
    submit: (value) => ifUnchanged(client, key, path, seen, ["JSON.SET", key, path, value]),
  };
}

async function removingQuestion(client: Client, key: Bytes, node: Node): Promise<Question> {
  const { path } = node;
  const seen = await readShown(client, key, node);
  return {
    title: "Remove this value?",
    text: <Text bytes={`${path} = ${typeof seen === "number" ? formatSize(seen) : seen}`} />,
    verb: "Remove",
    isDestructive: true,
    submit: () => ifUnchanged(client, key, path, seen, ["JSON.DEL", key, path]),
  };
}

function addingQuestion(client: Client, key: Bytes, { type, path }: Node): Question {
  const json = { label: "JSON", kind: "lines", hint: 'A string needs its quotes: "text"' } as const;
  if (type === "array") {
    return {
      title: "New element",
      fields: [json],
      verb: "Add",
      submit: (value) => client.call("JSON.ARRAPPEND", key, path, value),
    };
  }
  const submit = async (name: Bytes, value: Bytes): Promise<void> => {
    if ((await client.call("JSON.SET", key, memberPath(path, name), value, "NX")) === null)
      throw new Error("This member exists already.");
  };
  return { title: "New member", fields: [{ label: "Name" }, json], verb: "Add", submit };
}

export function DocumentViewer(props: ViewerProps): VNode {
  const client = useClient();
  const [draft, setDraft] = useState("");
  const [path, setPath] = useState("$");
  const load = useRevised(
    () => loadNodes(client, props.name, [{ label: path, path }]),
    [path],
    props.revision,
  );
  return (
    <>
      <Form
        class="toolbar"
        onSubmit={() =>
          setPath(fromText(draft.startsWith("$") ? draft : `$${draft && "."}${draft}`))
        }
      >
        <Input label="Path" placeholder="Path, such as $.size" value={draft} onInput={setDraft} />
        <Button label="Find" icon="search" look="bare" />
      </Form>
      <Loaded load={load}>
        {([root]) =>
          root ? (
            <ul class="document">
              <Branch {...props} node={root} depth={0} startsOpen />
            </ul>
          ) : (
            <Empty title="Nothing is at this path" />
          )
        }
      </Loaded>
    </>
  );
}

interface BranchProps extends ViewerProps {
  node: Node;
  depth: number;
  startsOpen: boolean;
}

function Branch(props: BranchProps): VNode {
  const { name, onChange, node, startsOpen } = props;
  const client = useClient();
  const [isOpen, setOpen] = useState(startsOpen);
  const change = (questionOf: typeof editingQuestion): Promise<unknown> =>
    questionOf(client, name, node).then(
      (question) => askThen(question, onChange),
      (thrown) => ask({ title: "Change the value", text: <Failure error={asError(thrown)} /> }),
    );
  const label = (
    <span class="label">
      <Text bytes={node.label} max={100} />
    </span>
  );
  return (
    <li>
      <div class="node">
        {hasChildren(node) ? (
          <button class="row" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
            <Icon name={isOpen ? "down" : "right"} />
            {label}
            <small>{formatCount(node.length, node.type === "array" ? "element" : "member")}</small>
          </button>
        ) : (
          <div class="row leaf">
            {label}
            {node.json === undefined ? (
              <small>a string of {formatSize(node.length)}</small>
            ) : (
              <span class={`json-${node.type}`}>
                <LongText bytes={node.json} />
              </span>
            )}
          </div>
        )}
        <div class="tools">
          {hasChildren(node) && (
            <Button
              label="Add"
              icon="add"
              look="bare"
              onClick={() => askThen(addingQuestion(client, name, node), onChange)}
            />
          )}
          <Button label="Edit" icon="edit" look="bare" onClick={() => change(editingQuestion)} />
          {node.path !== "$" && (
            <Button
              label="Remove"
              icon="remove"
              look="bare"
              onClick={() => change(removingQuestion)}
            />
          )}
        </div>
      </div>
      {isOpen && hasChildren(node) && <Children {...props} />}
    </li>
  );
}

function Children(props: BranchProps): VNode {
  const { name, node, depth } = props;
  const client = useClient();
  const [start, setStart] = useState(0);
  const isTooWide = node.type === "object" && node.length > LISTED_MEMBERS_MAX;
  const loadPage = async (): Promise<Node[]> =>
    isTooWide ? [] : loadNodes(client, name, await childrenOf(client, name, node, start));
  const load = useRevised(loadPage, [start], node);
  const end = Math.min(start + PAGE_CHILDREN, node.length);
  if (isTooWide)
    return <p class="muted">These are too many to list. Give a member's path above.</p>;
  return (
    <>
      <Loaded load={load}>
        {(children) => (
          <ul>
            {children.map((child) => (
              <Branch
                {...props}
                key={child.path}
                node={child}
                depth={depth + 1}
                startsOpen={depth === 0 && isSmall(node) && isSmall(child)}
              />
            ))}
          </ul>
        )}
      </Loaded>
      {(start > 0 || end < node.length) && (
        <Pager
          onBack={start > 0 ? () => setStart(start - PAGE_CHILDREN) : undefined}
          onNext={end < node.length ? () => setStart(end) : undefined}
        >
          {formatNumber(start + 1)} to {formatNumber(end)} of {formatNumber(node.length)}
        </Pager>
      )}
    </>
  );
}
