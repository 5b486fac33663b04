// The left half of the page: filters, and the tree of keys.

import type { VNode } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import type { Bytes } from "../../text/bytes";
import { prefixPattern, readFilter, writeFilter } from "../../text/filters";
import { formatCount, formatNumber } from "../../text/format";
import { Icon } from "../../ui/icons";
import { useClient } from "../../ui/loading";
import { Button, Form, Input, Select } from "../../ui/parts";
import { type Parameters, goTo, linkWith } from "../../ui/route";
import { Empty, Loaded, Notice } from "../../ui/states";
import { Text } from "../../ui/text";
import { askForNewKey } from "./creating";
import { type Listing, useListing, useTypes } from "./listing";
import { CHILDREN_STEP, type TreeRow, foldersOf, rowsOf } from "./tree";
import { TYPES, TypeBadge } from "./types";

interface Props {
  parameters: Parameters;
  revision: number;
  onChange: () => void;
}

export function Browser({ parameters, revision, onChange }: Props): VNode {
  const { filter = "", type = "", key } = parameters;
  const client = useClient();
  const [draft, setDraft] = useState("");
  const listing = useListing(filter, type, revision);
  useEffect(() => setDraft(writeFilter(filter)), [filter]);
  const create = async (): Promise<void> => {
    const name = await askForNewKey(client);
    if (name === null) return;
    goTo(linkWith({ key: name }));
    onChange();
  };
  return (
    <section class="card browser" aria-label="Keys">
      <Form
        class="toolbar"
        onSubmit={() => goTo(linkWith({ filter: readFilter(draft) || undefined }))}
      >
        <Input label="Filter" placeholder="Prefix or pattern" value={draft} onInput={setDraft} />
        <Button label="Apply the filter" icon="search" look="bare" />
      </Form>
      <div class="toolbar">
        <Select
          label="Type"
          options={["", ...TYPES.keys()]}
          chosen={type}
          nameOf={(id) => TYPES.get(id)?.name ?? "All types"}
          onChoose={(id) => goTo(linkWith({ type: id || undefined }))}
        />
        <Button label="Reload the keys" icon="reload" look="bare" onClick={onChange} />
        <span class="grows" />
        <Button label="New key" icon="add" onClick={create} />
      </div>
      <Loaded load={listing}>
        {(found) => (
          <>
            {found.hasGaps && (
              <Notice tone="bad">
                Some slots have no working primary. Their keys are missing here.
              </Notice>
            )}
            {found.keys.length > 0 ? (
              <Tree listing={found} chosen={key} />
            ) : (
              <NoKeys listing={found} isFiltered={filter + type !== ""} />
            )}
            <footer>
              <small>
                {formatCount(found.keys.length, "key")}
                {found.next !== null && " so far"}
              </small>
              {found.next !== null && (
                <Button
                  label="Scan further"
                  disabled={listing.isReloading}
                  onClick={listing.reload}
                />
              )}
            </footer>
          </>
        )}
      </Loaded>
    </section>
  );
}

function NoKeys({ listing, isFiltered }: { listing: Listing; isFiltered: boolean }): VNode {
  if (listing.next !== null || listing.hasGaps)
    return (
      <Empty title="No match so far">
        <p>Only a part of the keys has been scanned.</p>
      </Empty>
    );
  if (isFiltered)
    return (
      <Empty title="No key matches">
        <p>Try a pattern such as *name*.</p>
      </Empty>
    );
  return (
    <Empty title="This database is empty">
      <p>Add a key, or run a tutorial in the console.</p>
    </Empty>
  );
}

function moveFocus(event: KeyboardEvent): void {
  const row = (event.target as HTMLElement).closest("li");
  const neighbours: Record<string, Element | null | undefined> = {
    ArrowDown: row?.nextElementSibling,
    ArrowUp: row?.previousElementSibling,
  };
  const target = neighbours[event.key]?.querySelector<HTMLElement>(".row");
  if (!target) return;
  event.preventDefault();
  target.focus();
}

function Tree({ listing, chosen }: { listing: Listing; chosen?: Bytes }): VNode {
  const [shown, setShown] = useState(
    () => new Map(foldersOf(chosen ?? "").map((path) => [path, CHILDREN_STEP])),
  );
  const rows = useMemo(() => rowsOf(listing.keys, shown), [listing, shown]);
  const types = useTypes(rows.flatMap((row) => (row.kind === "key" ? [row.path] : [])));
  const show = (path: Bytes, children: number): void =>
    setShown(new Map(shown).set(path, children));
  const contentOf = (row: TreeRow): VNode => {
    switch (row.kind) {
      case "key":
        return (
          <a class="row" href={linkWith({ key: row.path })} aria-current={row.path === chosen}>
            <Text bytes={row.name} max={120} />
            <TypeBadge type={types.get(row.path)} />
          </a>
        );
      case "folder":
        return (
          <>
            <button
              class="row"
              aria-expanded={row.isOpen}
              onClick={() => show(row.path, row.isOpen ? 0 : CHILDREN_STEP)}
            >
              <Icon name={row.isOpen ? "down" : "right"} />
              <Text bytes={row.name} max={120} />
              <small>
                {formatNumber(row.keys)}
                {listing.next !== null && "+"}
              </small>
            </button>
            {listing.next !== null && (
              <Button
                label="Scan only this prefix"
                icon="filter"
                look="bare"
                onClick={() => goTo(linkWith({ filter: prefixPattern(row.path) }))}
              />
            )}
          </>
        );
      case "more":
        return (
          <button
            class="row muted"
            onClick={() => show(row.path, (shown.get(row.path) ?? CHILDREN_STEP) + CHILDREN_STEP)}
          >
            {formatNumber(row.hidden)} more…
          </button>
        );
    }
  };
  return (
    <ul class="tree" onKeyDown={moveFocus}>
      {rows.map((row) => (
        <li key={row.kind + row.path} style={{ "--depth": row.depth }}>
          {contentOf(row)}
        </li>
      ))}
    </ul>
  );
}
