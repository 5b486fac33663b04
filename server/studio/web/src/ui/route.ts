// The address of what is shown: `#/page?name=value`. Values are bytes.

import { useEffect, useState } from "preact/hooks";
import { type Bytes, byteOfHex, hexOfByte } from "../text/bytes";

export type Parameters = Record<string, Bytes | undefined>;

export interface PageProps {
  parameters: Parameters;
}

export interface Route extends PageProps {
  page: string;
}

const encode = (value: Bytes): string =>
  value.replace(/[^\w.:~-]/g, (byte) => `%${hexOfByte(byte)}`);

const decode = (text: string): Bytes =>
  text.replace(/%([0-9a-f]{2})/gi, (_, hex: string) => byteOfHex(hex));

function currentRoute(): Route {
  const [, page = "", query = ""] = /^#\/([^?]*)\??(.*)/.exec(location.hash) ?? [];
  const pairs = [...query.matchAll(/(\w+)=([^&]*)/g)];
  const parameters = Object.fromEntries(pairs.map(([, name, value = ""]) => [name, decode(value)]));
  return { page, parameters };
}

export const currentDatabase = (): number => Number(currentRoute().parameters.db ?? 0);

/** The link stays in the current database, unless it names one. */
export function linkTo(page: string, parameters: Parameters = {}): string {
  const all = Object.entries({ db: currentRoute().parameters.db, ...parameters });
  const pairs = all.flatMap(([name, value]) =>
    value === undefined ? [] : `${name}=${encode(value)}`,
  );
  return pairs.length === 0 ? `#/${page}` : `#/${page}?${pairs.join("&")}`;
}

/** A link to the current page, with these parameters changed. */
export function linkWith(changes: Parameters): string {
  const { page, parameters } = currentRoute();
  return linkTo(page, { ...parameters, ...changes });
}

export function goTo(link: string): void {
  location.hash = link;
}

export function useRoute(): Route {
  const [route, setRoute] = useState(currentRoute);
  useEffect(() => {
    const update = (): void => setRoute(currentRoute());
    update();
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  return route;
}
