// What the viewers of all types have in common.

import { useLayoutEffect, useRef } from "preact/hooks";
import type { Bytes } from "../../text/bytes";
import { type Load, useLoad } from "../../ui/loading";

export interface ViewerProps {
  name: Bytes;
  /** It is a new object whenever the key is to be read again. */
  revision: object;
  onChange: () => void;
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
