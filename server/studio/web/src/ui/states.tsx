// What stands in place of data that is absent, late or refused.

import type { ComponentChildren, VNode } from "preact";
import { fromText } from "../text/bytes";
import { Icon, type IconName } from "./icons";
import type { Load } from "./loading";
import { Button, type Tone } from "./parts";
import { Text } from "./text";

interface EmptyProps {
  title: string;
  icon?: IconName;
  children?: ComponentChildren;
}

export function Empty({ title, icon = "empty", children }: EmptyProps): VNode {
  return (
    <div class="empty">
      <Icon name={icon} />
      <strong>{title}</strong>
      {children}
    </div>
  );
}

export function Notice({ tone, children }: { tone: Tone; children: ComponentChildren }): VNode {
  return (
    <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : "status"}>
      <Icon name={tone === "good" ? "check" : "warning"} />
      <div>{children}</div>
    </div>
  );
}

/** An error's text may quote a key. */
const messageOf = (error: Error): VNode => <Text bytes={fromText(error.message)} max={2000} />;

export function Failure({ error }: { error?: Error }): VNode | null {
  return error ? <Notice tone="bad">{messageOf(error)}</Notice> : null;
}

export function Loaded<T>({
  load,
  children,
}: {
  load: Load<T>;
  children: (value: T) => ComponentChildren;
}): VNode {
  const { value, error, reload } = load;
  if (value !== undefined) {
    return (
      <>
        <Failure error={error} />
        {children(value)}
      </>
    );
  }
  if (error === undefined) {
    return (
      <div class="skeleton" role="status" aria-label="Loading">
        <i />
        <i />
        <i />
      </div>
    );
  }
  const isRefused = error.message.startsWith("NOPERM");
  return (
    <Empty
      icon={isRefused ? "lock" : "warning"}
      title={isRefused ? "Your user may not see this" : "This could not be loaded"}
    >
      <p role="alert">{messageOf(error)}</p>
      <Button label="Try again" icon="reload" onClick={reload} />
    </Empty>
  );
}
