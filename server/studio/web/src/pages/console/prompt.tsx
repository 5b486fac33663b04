// The console's input, with completion, help and history.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { fromText } from "../../text/bytes";
import { ask } from "../../ui/dialog";
import { Button, Form } from "../../ui/parts";
import { Text } from "../../ui/text";
import { type Completion, type Docs, completionsOf, docOf } from "./docs";
import { readHistory, remember } from "./history";

interface Props {
  docs: Docs;
  sign: string;
  isBusy: boolean;
  onEnter: (lines: string[]) => void;
}

export function Prompt({ docs, sign, isBusy, onEnter }: Props): VNode {
  const [line, setLine] = useState("");
  const [offersCompletions, setOffersCompletions] = useState(false);
  const [marked, setMarked] = useState(0);
  const [linesBack, setLinesBack] = useState(0);
  const completions = offersCompletions ? completionsOf(docs, line) : [];
  const doc = docOf(docs, line);

  const show = (text: string, isTyped: boolean): void => {
    setLine(text);
    setOffersCompletions(isTyped);
    setMarked(0);
  };
  const recall = (step: number): void => {
    const history = readHistory();
    const back = Math.max(0, Math.min(history.length, linesBack + step));
    setLinesBack(back);
    show(history[history.length - back] ?? "", false);
  };
  const move = (step: number): void => {
    if (completions.length === 0) recall(-step);
    else setMarked((marked + step + completions.length) % completions.length);
  };
  const complete = (completion: Completion): void => show(completion.line, true);
  const onKeyDown = (event: KeyboardEvent): void => {
    if (event.key === "ArrowDown") move(1);
    else if (event.key === "ArrowUp") move(-1);
    else if (event.key === "Escape") setOffersCompletions(false);
    else if (event.key === "Tab" && !event.shiftKey && completions[marked])
      complete(completions[marked]);
    else return;
    event.preventDefault();
  };
  const enter = (): void => {
    if (isBusy || line.trim() === "") return;
    remember(line);
    onEnter([line]);
    setLinesBack(0);
    show("", false);
  };
  // The input would join the lines into one command.
  const onPaste = async (event: ClipboardEvent): Promise<void> => {
    const lines = event.clipboardData?.getData("text").match(/\S.*/g) ?? [];
    if (lines.length < 2) return;
    event.preventDefault();
    if (isBusy) return;
    const text = <Text bytes={fromText(lines.join("\n"))} max={2000} keepsLines />;
    if (await ask({ title: `Run these ${lines.length} lines?`, text, verb: "Run" })) onEnter(lines);
  };
  const option = (completion: Completion, at: number): VNode => {
    const take = (event: Event): void => {
      event.preventDefault();
      complete(completion);
    };
    return (
      <li id={`completion-${at}`} role="option" aria-selected={at === marked} onMouseDown={take}>
        <b class="mono">{completion.label}</b>
        <small>{completion.summary}</small>
      </li>
    );
  };
  return (
    <Form class="prompt" onSubmit={enter}>
      {completions.length > 0 && (
        <ul id="completions" role="listbox" aria-label="Completions">
          {completions.map(option)}
        </ul>
      )}
      <div class="toolbar">
        <span class="sign mono">{sign}</span>
        <input
          class="grows mono"
          role="combobox"
          aria-label="Command"
          aria-controls="completions"
          aria-expanded={completions.length > 0}
          aria-activedescendant={completions.length > 0 ? `completion-${marked}` : undefined}
          placeholder="Type a command"
          autocomplete="off"
          autocapitalize="off"
          spellcheck={false}
          autofocus
          value={line}
          onInput={(event) => show(event.currentTarget.value, true)}
          onKeyDown={onKeyDown}
          onPaste={onPaste}
          onBlur={() => setOffersCompletions(false)}
        />
        <Button label="Run" look="primary" disabled={isBusy} />
      </div>
      <div class="help">
        {doc ? (
          <>
            <code>
              <b>{doc.name}</b> {doc.syntax}
            </code>
            <small>
              {doc.summary} {doc.complexity}
            </small>
          </>
        ) : (
          <small>
            <kbd>Tab</kbd> completes, <kbd>↑</kbd> recalls, <kbd>Enter</kbd> runs.
          </small>
        )}
      </div>
    </Form>
  );
}
