import type { VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { fromText } from "../../text/bytes";
import { useClient, useLoad } from "../../ui/loading";
import { Button, Card } from "../../ui/parts";
import { currentDatabase } from "../../ui/route";
import { Empty } from "../../ui/states";
import { Text } from "../../ui/text";
import { loadDocs } from "./docs";
import { Prompt } from "./prompt";
import { ReplyView } from "./reply";
import { type Entry, transcript } from "./transcript";
import { TUTORIALS } from "./tutorials";

export function Console(): VNode {
  const client = useClient();
  // A user who may not run COMMAND DOCS does without help.
  const docs = useLoad(() => loadDocs(client), []).value ?? new Map();
  const [changes, setChanges] = useState(0);
  const log = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    transcript.onChange = () => setChanges((last) => last + 1);
  }, []);
  useLayoutEffect(() => {
    const frame = requestAnimationFrame(() => log.current?.scrollTo(0, log.current.scrollHeight));
    return () => cancelAnimationFrame(frame);
  }, [changes]);

  const run = async (lines: string[]): Promise<void> => {
    for (const line of lines) {
      if (!(await transcript.run(line, currentDatabase()))) break;
    }
  };
  const { entries, isBusy, isInTransaction } = transcript;
  return (
    <div class="workbench">
      <Card
        title="Commands"
        tools={
          <Button
            label="Clear"
            disabled={entries.length === 0}
            onClick={() => transcript.clear()}
          />
        }
      >
        <div class="log" role="log" ref={log}>
          {entries.length === 0 && (
            <Empty icon="console" title="Nothing has run yet">
              <p>Type a command below, or run a step of a tutorial.</p>
            </Empty>
          )}
          {entries.map((entry) => (
            <EntryView key={entry.id} {...entry} />
          ))}
        </div>
        <Prompt
          docs={docs}
          sign={isInTransaction ? "MULTI ›" : "›"}
          isBusy={isBusy}
          onEnter={run}
        />
      </Card>
      <Card title="Tutorials">
        <div class="tutorials">
          {TUTORIALS.map(({ title, steps }, at) => (
            <details name="tutorial" open={at === 0}>
              <summary>{title}</summary>
              <ol>
                {steps.map((step) => (
                  <li>
                    <p>{step.text}</p>
                    <Button
                      label="Run this step"
                      icon="play"
                      look="bare"
                      disabled={isBusy}
                      onClick={() => run(step.lines)}
                    />
                    <pre>{step.lines.join("\n")}</pre>
                  </li>
                ))}
              </ol>
            </details>
          ))}
        </div>
      </Card>
    </div>
  );
}

function EntryView({ line, reply, stop }: Entry): VNode {
  return (
    <article class="entry">
      <div class="line">
        <Text bytes={fromText(line)} max={1000} />
      </div>
      {reply !== undefined && <ReplyView reply={reply} />}
      {stop && (
        <div class="waiting">
          <Button label="Stop" icon="stop" onClick={stop} />
        </div>
      )}
    </article>
  );
}
