// Forms and questions in front of the page.

import { type ComponentChildren, type VNode, render } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import type { Bytes } from "../text/bytes";
import { Editor, type Field } from "./editor";
import { useAction } from "./loading";
import { Button, Form } from "./parts";
import { Failure } from "./states";

export interface Question {
  title: string;
  text?: ComponentChildren;
  fields?: Field[];
  /** The label of the button. Without it, the dialog only shows its text. */
  verb?: string;
  isDestructive?: boolean;
  /** Gets the value of each field. If it fails, the dialog stays and shows why. */
  submit?: (...values: Bytes[]) => Promise<unknown>;
}

/** Tells whether the user has agreed, and `submit` has succeeded. */
export function ask(question: Question): Promise<boolean> {
  const dialog = document.body.appendChild(document.createElement("dialog"));
  dialog.ariaLabel = question.title;
  render(<Dialog question={question} dialog={dialog} />, dialog);
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => {
      render(null, dialog);
      dialog.remove();
      resolve(dialog.returnValue === "done");
    });
  });
}

function Dialog({ question, dialog }: { question: Question; dialog: HTMLDialogElement }): VNode {
  const { title, text, fields = [], verb, isDestructive, submit } = question;
  const values = useRef<(Bytes | Error)[]>(fields.map((field) => field.initial ?? ""));
  const action = useAction();
  useLayoutEffect(() => dialog.showModal(), []);
  const agree = async (): Promise<void> => {
    const checked = values.current.map((value) => {
      if (value instanceof Error) throw value;
      return value;
    });
    await submit?.(...checked);
    dialog.close("done");
  };
  return (
    <Form onSubmit={() => action.run(agree)}>
      <h2>{title}</h2>
      {text && <div class="dialog-text">{text}</div>}
      {fields.map((field, at) => (
        <Editor field={field} onChange={(value) => (values.current[at] = value)} />
      ))}
      <Failure error={action.error} />
      <footer>
        <Button label={verb ? "Cancel" : "Close"} onClick={() => dialog.close()} />
        {verb && (
          <Button
            label={verb}
            look={isDestructive ? "danger" : "primary"}
            disabled={action.isRunning}
          />
        )}
      </footer>
    </Form>
  );
}

/** Asks, and calls `after` if the user's wish was carried out. */
export async function askThen(question: Question, after: () => void): Promise<void> {
  if (await ask(question)) after();
}
