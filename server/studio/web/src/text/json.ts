// JSON as text. It is never turned into values, which would round its numbers.

import type { Bytes } from "./bytes";

const TOKEN = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;

/** Whether this is an object or an array. */
export function isJsonDocument(bytes: Bytes): boolean {
  try {
    return /^\s*[{[]/.test(bytes) && JSON.parse(bytes) !== null;
  } catch {
    return false;
  }
}

export function indentJson(json: Bytes): Bytes {
  let depth = 0;
  const newLine = (): string => `\n${"  ".repeat(Math.min(depth, 40))}`;
  const layOut = (token: string): string => {
    if (token === "{" || token === "[") {
      depth += 1;
      return token + newLine();
    }
    if (token === "}" || token === "]") {
      depth -= 1;
      return newLine() + token;
    }
    if (token === ",") return token + newLine();
    return token === ":" ? ": " : token;
  };
  return (json.match(TOKEN) ?? []).map(layOut).join("");
}
