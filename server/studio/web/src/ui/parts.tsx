// The small parts that all pages are made of.

import type { ComponentChildren, VNode } from "preact";
import { Icon, type IconName } from "./icons";
import { linkWith } from "./route";

export type Tone = "good" | "warn" | "bad" | "plain";

interface ButtonProps {
  label: string;
  icon?: IconName;
  /** A `bare` button shows only its icon. */
  look?: "primary" | "danger" | "bare";
  disabled?: boolean;
  /** Without it, the button submits its form. */
  onClick?: () => void;
}

export function Button({ label, icon, look, disabled, onClick }: ButtonProps): VNode {
  const hint = look === "bare" ? label : undefined;
  return (
    <button
      type={onClick ? "button" : "submit"}
      class={`button ${look ?? ""}`}
      title={hint}
      aria-label={hint}
      disabled={disabled}
      onClick={onClick}
    >
      {icon && <Icon name={icon} />}
      {look !== "bare" && label}
    </button>
  );
}

export function Form(props: {
  class?: string;
  onSubmit: () => void;
  children: ComponentChildren;
}): VNode {
  const submit = (event: Event): void => {
    event.preventDefault();
    props.onSubmit();
  };
  return (
    <form class={props.class} onSubmit={submit}>
      {props.children}
    </form>
  );
}

interface InputProps {
  label: string;
  value: string;
  placeholder?: string;
  onInput: (value: string) => void;
}

/** A line of a toolbar. */
export function Input({ label, value, placeholder = label, onInput }: InputProps): VNode {
  return (
    <input
      class="grows mono"
      aria-label={label}
      placeholder={placeholder}
      value={value}
      spellcheck={false}
      autocapitalize="off"
      onInput={(event) => onInput(event.currentTarget.value)}
    />
  );
}

interface ChoiceProps<T> {
  label: string;
  options: readonly T[];
  chosen: T;
  nameOf?: (option: T) => string;
  onChoose: (option: T) => void;
}

export function Select<T>({
  label,
  options,
  chosen,
  nameOf = String,
  onChoose,
}: ChoiceProps<T>): VNode {
  return (
    <select
      aria-label={label}
      value={options.indexOf(chosen)}
      onChange={(event) => onChoose(options[event.currentTarget.selectedIndex]!)}
    >
      {options.map((option, at) => (
        <option value={at}>{nameOf(option)}</option>
      ))}
    </select>
  );
}

/** A choice among a few, which are all in sight. */
export function Switch<T>({
  label,
  options,
  chosen,
  nameOf = String,
  onChoose,
}: ChoiceProps<T>): VNode {
  return (
    <div class="switch" role="group" aria-label={label}>
      {options.map((option) => (
        <button type="button" aria-pressed={option === chosen} onClick={() => onChoose(option)}>
          {nameOf(option)}
        </button>
      ))}
    </div>
  );
}

export interface Tab {
  id: string;
  title: string;
  View: () => VNode;
}

/** The parameter `tab` of the address chooses one. */
export function Tabs({ tabs, chosen }: { tabs: [Tab, ...Tab[]]; chosen?: string }): VNode {
  const current = tabs.find((tab) => tab.id === chosen) ?? tabs[0];
  return (
    <>
      <nav class="tabs" aria-label="Sections">
        {tabs.map((tab) => (
          <a href={linkWith({ tab: tab.id })} aria-current={tab === current ? "page" : undefined}>
            {tab.title}
          </a>
        ))}
      </nav>
      <current.View />
    </>
  );
}

interface CardProps {
  title?: string;
  tools?: ComponentChildren;
  children: ComponentChildren;
}

export function Card({ title, tools, children }: CardProps): VNode {
  return (
    <section class="card" aria-label={title}>
      {title && (
        <header>
          <h2>{title}</h2>
          <div class="tools">{tools}</div>
        </header>
      )}
      {children}
    </section>
  );
}

export function Badge({
  tone = "plain",
  children,
}: {
  tone?: Tone;
  children: ComponentChildren;
}): VNode {
  return <span class={`badge ${tone}`}>{children}</span>;
}

export type Fact = [label: string, value: ComponentChildren];

export function Facts({ facts }: { facts: Fact[] }): VNode {
  return (
    <dl class="facts">
      {facts.map(([label, value]) => (
        <div>
          <dt>{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

export function Meter({ share, label }: { share: number; label: string }): VNode {
  return <progress aria-label={label} max={1} value={Number.isFinite(share) ? share : 0} />;
}
