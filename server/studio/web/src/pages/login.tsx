import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { logIn } from "../server/session";
import { fromText } from "../text/bytes";
import { useAction } from "../ui/loading";
import { Button, Form } from "../ui/parts";
import { Failure } from "../ui/states";

export function Login({ onEnter }: { onEnter: () => void }): VNode {
  const [user, setUser] = useState("");
  const [password, setPassword] = useState("");
  const action = useAction();
  const enter = async (): Promise<void> => {
    await logIn(fromText(user || "default"), fromText(password));
    onEnter();
  };
  return (
    <main class="login">
      <Form class="card" onSubmit={() => action.run(enter)}>
        <h1 class="brand">
          <img src="icon.svg" alt="" />
          <b>ferrokit</b> studio
        </h1>
        <p class="muted">Log in as a user of the server at {location.host}.</p>
        <div class="field">
          <label for="user">User</label>
          <input
            id="user"
            placeholder="default"
            autocomplete="username"
            autocapitalize="off"
            autofocus
            value={user}
            onInput={(event) => setUser(event.currentTarget.value)}
          />
        </div>
        <div class="field">
          <label for="password">Password</label>
          <input
            id="password"
            type="password"
            autocomplete="current-password"
            value={password}
            onInput={(event) => setPassword(event.currentTarget.value)}
          />
        </div>
        <Failure error={action.error} />
        <Button label="Log in" look="primary" disabled={action.isRunning} />
      </Form>
    </main>
  );
}
