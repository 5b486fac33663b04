// Help and completion, from COMMAND DOCS.

import type { Client } from "../../server/client";
import { type Reply, asBytes, asList, asMap, asPairs, asWords } from "../../server/resp";
import { toText } from "../../text/bytes";

const COMPLETIONS_MAX = 8;

export interface Doc {
  /** In capitals, and of two words for a subcommand. */
  name: string;
  syntax: string;
  summary: string;
  complexity: string;
  /** The keywords among its arguments. */
  tokens: string[];
}

export type Docs = Map<string, Doc>;

function syntaxOf(reply: Reply): string {
  const argument = asMap(reply);
  const type = argument.get("type");
  const flags = asWords(argument.get("flags"));
  const token = asBytes(argument.get("token"));
  const inner = asList(argument.get("arguments"))
    .map(syntaxOf)
    .join(type === "oneof" ? " | " : " ");
  const body =
    type === "pure-token"
      ? ""
      : inner || asBytes(argument.get("display_text") ?? argument.get("name"));
  const once = `${token} ${body}`.trim();
  const all = flags.includes("multiple") ? `${once} …` : once;
  if (flags.includes("optional")) return `[${all}]`;
  return type === "oneof" ? `<${all}>` : all;
}

function tokensOf(reply: Reply): string[] {
  const argument = asMap(reply);
  const own = argument.has("token") ? [asBytes(argument.get("token"))] : [];
  return [...own, ...asList(argument.get("arguments")).flatMap(tokensOf)];
}

function docsOf([name, reply]: [string, Reply]): Doc[] {
  const fields = asMap(reply);
  const doc = {
    name: name.replace("|", " ").toUpperCase(),
    syntax: asList(fields.get("arguments")).map(syntaxOf).join(" "),
    summary: toText(asBytes(fields.get("summary"))),
    complexity: toText(asBytes(fields.get("complexity"))),
    tokens: [...new Set(tokensOf(reply))],
  };
  return [doc, ...asPairs(fields.get("subcommands")).flatMap(docsOf)];
}

let loaded: Docs | undefined;

export async function loadDocs(client: Client): Promise<Docs> {
  if (!loaded) {
    const docs = asPairs(await client.call("COMMAND", "DOCS")).flatMap(docsOf);
    loaded = new Map(
      docs.sort((a, b) => a.name.localeCompare(b.name)).map((doc) => [doc.name, doc]),
    );
  }
  return loaded;
}

export function docOf(docs: Docs, line: string): Doc | undefined {
  const [first = "", second] = line.trim().toUpperCase().split(/\s+/);
  return docs.get(`${first} ${second}`) ?? docs.get(first);
}

export interface Completion {
  label: string;
  summary: string;
  /** The whole line, once it is taken. */
  line: string;
}

export function completionsOf(docs: Docs, line: string): Completion[] {
  const typed = line.trimStart().toUpperCase();
  if (typed === "") return [];
  const isCandidate = (name: string): boolean =>
    name.startsWith(typed) && name.includes(" ") === typed.includes(" ");
  const commands = [...docs.values()].filter(({ name }) => isCandidate(name));
  const word = /\s([a-z]\S*)$/i.exec(line)?.[1] ?? "";
  const tokens = word
    ? (docOf(docs, line)?.tokens ?? []).filter((token) => token.startsWith(word.toUpperCase()))
    : [];
  const all = [
    ...commands.map(({ name, summary }) => ({ label: name, summary, line: `${name} ` })),
    ...tokens.map((token) => ({
      label: token,
      summary: "",
      line: `${line.slice(0, -word.length)}${token} `,
    })),
  ];
  return all.slice(0, COMPLETIONS_MAX);
}
