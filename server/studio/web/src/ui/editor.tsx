// An input for any bytes.

import type { VNode } from "preact";
import { useId, useState } from "preact/hooks";
import {
  type Bytes,
  fromEscaped,
  fromHex,
  fromText,
  isPrintable,
  toEscaped,
  toHex,
  toText,
} from "../text/bytes";
import { asError } from "./loading";
import { Switch } from "./parts";

export interface Field {
  label: string;
  initial?: Bytes;
  hint?: string;
  /** `line` and `lines` take any bytes. `word` is for numbers and the like. */
  kind?: "word" | "line" | "lines";
}

const NOTATIONS = {
  Text: { write: toText, read: fromText },
  Escaped: { write: toEscaped, read: fromEscaped },
  Hex: { write: toHex, read: fromHex },
};

type Notation = keyof typeof NOTATIONS;

function read(notation: Notation, draft: string): Bytes | Error {
  try {
    return NOTATIONS[notation].read(draft);
  } catch (thrown) {
    return asError(thrown);
  }
}

export function Editor({
  field,
  onChange,
}: {
  field: Field;
  onChange: (value: Bytes | Error) => void;
}): VNode {
  const { label, initial = "", hint, kind = "line" } = field;
  const id = useId();
  // A browser's input would drop or change the other characters.
  const notationsFor = (bytes: Bytes): Notation[] =>
    isPrintable(bytes, kind === "lines" ? "\n\t" : "")
      ? ["Text", "Escaped", "Hex"]
      : ["Escaped", "Hex"];
  const [notation, setNotation] = useState(() => notationsFor(initial)[0]!);
  const [draft, setDraft] = useState(() => NOTATIONS[notation].write(initial));

  const choose = (wanted: Notation): void => {
    const value = read(notation, draft);
    if (value instanceof Error) return;
    const chosen = notationsFor(value).includes(wanted) ? wanted : "Escaped";
    setNotation(chosen);
    setDraft(NOTATIONS[chosen].write(value));
  };
  const onInput = (event: { currentTarget: { value: string } }): void => {
    setDraft(event.currentTarget.value);
    onChange(read(notation, event.currentTarget.value));
  };
  const shared = { id, class: "mono", value: draft, spellcheck: false, onInput };
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {kind === "lines" ? (
        <textarea rows={7} {...shared} />
      ) : (
        <input autocomplete="off" {...shared} />
      )}
      {kind !== "word" && (
        <Switch label="Notation" options={notationsFor("")} chosen={notation} onChoose={choose} />
      )}
      {hint && <small>{hint}</small>}
    </div>
  );
}
