// The viewer of strings.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { changedMeanwhile } from "../../server/client";
import { asBytes, asNumber } from "../../server/resp";
import { type Bytes, isPrintable, toHex } from "../../text/bytes";
import { formatCount, formatNumber } from "../../text/format";
import { indentJson, isJsonDocument } from "../../text/json";
import { type Question, askThen } from "../../ui/dialog";
import { useClient } from "../../ui/loading";
import { Button, Switch } from "../../ui/parts";
import { Loaded } from "../../ui/states";
import { Text } from "../../ui/text";
import { Pager } from "../../ui/pager";
import { type ViewerProps, useRevised } from "./viewer";

const PAGE_BYTES = 64 << 10;
const HEX_LINE_BYTES = 16;

type View = "Text" | "JSON" | "Hex";

interface Page {
  length: number;
  bytes: Bytes;
}

function hexDump(bytes: Bytes, start: number): string {
  const lines = bytes.match(new RegExp(`[^]{1,${HEX_LINE_BYTES}}`, "g")) ?? [];
  const layOut = (line: Bytes, at: number): string => {
    const offset = (start + at * HEX_LINE_BYTES).toString(16).padStart(8, "0");
    return `${offset}  ${toHex(line).padEnd(3 * HEX_LINE_BYTES)} ${line.replace(/[^ -~]/g, "·")}`;
  };
  return lines.map(layOut).join("\n");
}

/** The most fitting comes first. */
function viewsOf({ bytes, length }: Page): [View, ...View[]] {
  if (bytes.length === length && isJsonDocument(bytes)) return ["JSON", "Text", "Hex"];
  return bytes.includes("\0") && !isPrintable(bytes) ? ["Hex", "Text"] : ["Text", "Hex"];
}

export function StringViewer({ name, revision, onChange }: ViewerProps): VNode {
  const client = useClient();
  const [start, setStart] = useState(0);
  const [wanted, setWanted] = useState<View>();
  const loadPage = async (): Promise<Page> => {
    const [length, bytes] = await client.callAll([
      ["STRLEN", name],
      ["GETRANGE", name, start, start + PAGE_BYTES - 1],
    ]);
    return { length: asNumber(length), bytes: asBytes(bytes) };
  };
  const saveWhole = async (old: Bytes, value: Bytes): Promise<void> => {
    if ((await client.call("SET", name, value, "KEEPTTL", "IFEQ", old)) === null)
      throw changedMeanwhile();
  };
  const savePage = async (old: Bytes, value: Bytes): Promise<void> => {
    if (value.length !== old.length)
      throw new Error(`A page of a long string must keep its ${formatCount(old.length, "byte")}.`);
    const checkUnchanged = async (): Promise<void> => {
      if ((await loadPage()).bytes !== old) throw changedMeanwhile();
    };
    await client.callIf(name, checkUnchanged, [["SETRANGE", name, start, value]]);
  };
  const editing = ({ bytes, length }: Page): Question => ({
    title: bytes.length === length ? "Edit the string" : "Edit this page of the string",
    fields: [{ label: "Value", kind: "lines", initial: bytes }],
    verb: "Save",
    submit: (value) => (bytes.length === length ? saveWhole : savePage)(bytes, value),
  });
  return (
    <Loaded load={useRevised(loadPage, [start], revision)}>
      {(page) => {
        const views = viewsOf(page);
        const view = wanted && views.includes(wanted) ? wanted : views[0];
        const end = start + page.bytes.length;
        return (
          <>
            <div class="toolbar">
              <Switch label="View" options={views} chosen={view} onChoose={setWanted} />
              <span class="grows" />
              <Button label="Edit" icon="edit" onClick={() => askThen(editing(page), onChange)} />
            </div>
            <pre class={`value ${view.toLowerCase()}`} tabIndex={0}>
              {view === "Hex" ? (
                hexDump(page.bytes, start)
              ) : (
                <Text
                  bytes={view === "JSON" ? indentJson(page.bytes) : page.bytes}
                  max={Infinity}
                  keepsLines
                />
              )}
            </pre>
            <Pager
              onBack={start > 0 ? () => setStart(start - PAGE_BYTES) : undefined}
              onNext={end < page.length ? () => setStart(end) : undefined}
            >
              {page.bytes.length < page.length &&
                `${formatNumber(start)} to ${formatNumber(end)} of `}
              {formatCount(page.length, "byte")}
            </Pager>
          </>
        );
      }}
    </Loaded>
  );
}
