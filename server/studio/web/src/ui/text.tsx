// Users' data, shown as text whatever it holds.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type Bytes, piecesOf } from "../text/bytes";
import { formatSize } from "../text/format";
import { linkTo } from "./route";

const SHOWN_BYTES = 400;

interface Props {
  bytes: Bytes;
  /** What is longer is cut. */
  max?: number;
  keepsLines?: boolean;
}

/** The `bdi` keeps right-to-left text from moving what stands beside it. */
export function Text({ bytes, max = SHOWN_BYTES, keepsLines = false }: Props): VNode {
  const pieces = piecesOf(bytes.slice(0, max), keepsLines ? "\n\t" : "");
  return (
    <bdi class="data" dir="ltr">
      {pieces.map(({ text, isEscape }) => (isEscape ? <span class="escape">{text}</span> : text))}
      {bytes === "" && <span class="note">empty</span>}
      {bytes.length > max && <span class="note">… {formatSize(bytes.length)}</span>}
    </bdi>
  );
}

/** As `Text`, but the user can ask for more of it. */
export function LongText({ bytes }: { bytes: Bytes }): VNode {
  const [max, setMax] = useState(SHOWN_BYTES);
  return (
    <>
      <Text bytes={bytes} max={max} />
      {bytes.length > max && (
        <button class="link" onClick={() => setMax(max * 16)}>
          Show more
        </button>
      )}
    </>
  );
}

export function KeyLink({ name, database }: { name: Bytes; database?: number }): VNode {
  const db = database === undefined ? {} : { db: String(database) };
  return (
    <a href={linkTo("keys", { ...db, key: name })}>
      <Text bytes={name} max={200} />
    </a>
  );
}
