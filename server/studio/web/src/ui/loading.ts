// Data that a page asks the server for.

import { createContext } from "preact";
import { useContext, useLayoutEffect, useMemo, useState } from "preact/hooks";
import type { Client } from "../server/client";

export interface Server {
  client: Client;
  isCluster: boolean;
}

export const ServerContext = createContext<Server>(null!);

export const useServer = (): Server => useContext(ServerContext);

export const useClient = (): Client => useServer().client;

export interface Load<T> {
  /** The last value. It stays during a reload, and after one has failed. */
  value?: T;
  error?: Error;
  reload: () => void;
  isReloading: boolean;
}

export function asError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}

/** Loads again when the inputs change, and after each `everyMs` while the page is visible. */
export function useLoad<T>(
  load: (signal: AbortSignal) => Promise<T>,
  inputs: unknown[],
  everyMs?: number,
): Load<T> {
  const subject = useMemo(() => ({}), inputs);
  const [outcome, setOutcome] = useState<{
    subject?: object;
    round?: number;
    value?: T;
    error?: Error;
  }>({});
  const [round, setRound] = useState(0);
  useLayoutEffect(() => {
    const aborter = new AbortController();
    let timer: number | undefined;
    const runLater = (): void => {
      timer = setTimeout(() => (document.hidden ? runLater() : run()), everyMs);
    };
    const run = async (): Promise<void> => {
      const result = await load(aborter.signal).then(
        (value) => ({ value, error: undefined }),
        (thrown) => ({ error: asError(thrown) }),
      );
      if (aborter.signal.aborted) return;
      setOutcome((last) => ({ ...(last.subject === subject && last), ...result, subject, round }));
      if (everyMs !== undefined) runLater();
    };
    void run();
    return () => {
      aborter.abort();
      clearTimeout(timer);
    };
  }, [subject, round, everyMs]);
  const reload = (): void => setRound((last) => last + 1);
  return {
    ...(outcome.subject === subject && outcome),
    reload,
    isReloading: outcome.round !== round,
  };
}

export interface Action {
  isRunning: boolean;
  error?: Error;
  run: (work: () => Promise<unknown>) => Promise<void>;
}

/** What a button sets off. */
export function useAction(): Action {
  const [state, setState] = useState<Omit<Action, "run">>({ isRunning: false });
  const run = async (work: () => Promise<unknown>): Promise<void> => {
    setState({ isRunning: true });
    try {
      await work();
      setState({ isRunning: false });
    } catch (thrown) {
      setState({ isRunning: false, error: asError(thrown) });
    }
  };
  return { ...state, run };
}
