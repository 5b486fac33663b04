// The login, and the requests that carry it.

import { type Bytes, toArray } from "../text/bytes";
import { encode } from "./resp";

const TOKEN = "token";

export const sessionEvents = new EventTarget();

// Another tab has logged out, or in as another user.
addEventListener("storage", ({ key }) => {
  if (key === TOKEN) sessionEvents.dispatchEvent(new Event("end"));
});

export class HttpError extends Error {
  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

/** Whether the studio has refused to pass on replies of this size. */
export function isTooLong(thrown: unknown): boolean {
  return thrown instanceof HttpError && thrown.message.startsWith("The reply has more than");
}

export async function post(
  path: string,
  body: Bytes = "",
  signal?: AbortSignal,
): Promise<Response> {
  const token = localStorage.getItem(TOKEN);
  const headers = { authorization: `Bearer ${token}` };
  const request = fetch(`api/${path}`, { method: "POST", headers, body: toArray(body), signal });
  const response = await request.catch(() => {
    throw new Error(signal?.aborted ? "Stopped." : "The server does not answer.");
  });
  if (response.ok) return response;
  // A late answer to an old token must not end a newer session.
  if (response.status === 401 && token !== null && token === localStorage.getItem(TOKEN)) {
    forgetSession();
  }
  throw new HttpError(response.status, await response.text());
}

function forgetSession(): void {
  localStorage.removeItem(TOKEN);
  sessionEvents.dispatchEvent(new Event("end"));
}

export const hasSession = (): boolean => localStorage.getItem(TOKEN) !== null;

export async function needsPassword(): Promise<boolean> {
  const response = await post("welcome");
  return (await response.text()) !== "open";
}

export async function logIn(user: Bytes, password: Bytes): Promise<void> {
  const response = await post("login", encode([[user, password]]));
  localStorage.setItem(TOKEN, await response.text());
}

export async function logOut(): Promise<void> {
  // The session may have ended already.
  await post("logout").catch(() => {});
  localStorage.removeItem(TOKEN);
}
