// What the viewers of all types have in common.

import { useLayoutEffect, useRef } from "preact/hooks";
import type { Command } from "../../server/resp";
import type { Bytes } from "../../text/bytes";
import type { Field } from "../../ui/editor";
import { type Load, useLoad } from "../../ui/loading";

export interface ViewerProps {
  name: Bytes;
  /** It is a new object whenever the key is to be read again. */
  revision: object;
  onChange: () => void;
}

/** The fields of a dialog, and the command that writes their values to a key. */
export interface Writing {
  fields: Field[];
  command: (key: Bytes, ...values: Bytes[]) => Command;
}

/** Like `useLoad`, but a new revision leaves the old value in sight until the new one is there. */
export function useRevised<T>(
  load: () => Promise<T>,
  inputs: unknown[],
  revision: object,
): Load<T> {
  const loaded = useLoad(load, inputs);
  const first = useRef(revision);
  useLayoutEffect(() => {
    if (revision !== first.current) loaded.reload();
  }, [revision]);
  return loaded;
}
