import { type VNode, render } from "preact";
import { Login } from "./pages/login";
import { hasSession, logIn, logOut, needsPassword, sessionEvents } from "./server/session";
import { Shell } from "./shell";
import { useLoad } from "./ui/loading";
import { Loaded } from "./ui/states";
import { followTheme } from "./ui/theme";

const LOGGED_OUT = "logged-out";

/** Tells whether there is a session now. */
async function enter(): Promise<boolean> {
  if (hasSession()) return true;
  if (sessionStorage.getItem(LOGGED_OUT) || (await needsPassword())) return false;
  await logIn("default", "");
  return true;
}

async function leave(): Promise<void> {
  await logOut();
  sessionStorage.clear();
  sessionStorage.setItem(LOGGED_OUT, "yes");
  // The next user finds nothing of this one in the page's memory.
  location.reload();
}

function Studio(): VNode {
  const entered = useLoad(enter, []);
  return (
    <Loaded load={entered}>
      {(isIn) => (isIn ? <Shell onLeave={leave} /> : <Login onEnter={entered.reload} />)}
    </Loaded>
  );
}

followTheme();
sessionEvents.addEventListener("end", () => location.reload());
render(<Studio />, document.getElementById("studio")!);
