// The lines that the user has entered. They last as long as the tab's session.

const HISTORY = "history";
const LINES_MAX = 200;
const LINE_LENGTH_MAX = 4000;

/** Commands whose arguments may hold a password. */
const SECRET = /^\W*(auth|hello|migrate|acl\W+setuser|config\W+set|pipeline\.(create|alter))\b/i;

export function readHistory(): string[] {
  return JSON.parse(sessionStorage.getItem(HISTORY) ?? "[]") as string[];
}

export function remember(line: string): void {
  if (SECRET.test(line) || line.length > LINE_LENGTH_MAX) return;
  const others = readHistory().filter((known) => known !== line);
  sessionStorage.setItem(HISTORY, JSON.stringify([...others, line].slice(-LINES_MAX)));
}
