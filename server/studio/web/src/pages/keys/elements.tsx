// The viewer of whatever has elements. `collections.tsx` describes each such type.

import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import type { Client } from "../../server/client";
import { isTooLong } from "../../server/session";
import type { Bytes } from "../../text/bytes";
import { readFilter } from "../../text/filters";
import { formatCount } from "../../text/format";
import { type Question, askThen } from "../../ui/dialog";
import type { Field } from "../../ui/editor";
import { useClient } from "../../ui/loading";
import { Pager } from "../../ui/pager";
import { Button, Form, Input, Select } from "../../ui/parts";
import { Empty, Loaded, Notice } from "../../ui/states";
import { type Column, Table } from "../../ui/table";
import { Text } from "../../ui/text";
import { type ViewerProps, type Writing, useRevised } from "./viewer";

/** The small ones are for elements of megabytes. */
const PAGE_SIZES = [50, 200, 10, 1];
const LIGHTER_PAGE_SIZES = [10, 3, 1];

/** The first word tells it from the others. */
export type Element = [Bytes, ...Bytes[]];

export interface Place {
  client: Client;
  key: Bytes;
}

export interface Request extends Place {
  /** `null` for the first page. */
  cursor: Bytes | null;
  /** What the user has typed into the collection's `finder`. */
  sought: Bytes;
  count: number;
}

export interface Page {
  elements: Element[];
  next: Bytes | null;
  /** Tells the user how it differs from the page that they asked for. */
  note?: string;
}

export interface Collection {
  noun: [one: string, many: string];
  /** The label of the input that filters, or says where to begin. */
  finder: string;
  columns: Column<Element>[];
  length: (place: Place) => Promise<number>;
  page: (request: Request) => Promise<Page>;
  /** For a page that is too long. A scan returns whole buckets, so a smaller count may not help. */
  lighterPage?: (request: Request) => Promise<Page>;
  adding: Writing & {
    /** Whether a reply of 0 says that the element exists, and was left alone. */
    refusesByZero?: boolean;
    /** For a command that would replace an element. It gets the value of the first field. */
    exists?: (place: Place, name: Bytes) => Promise<boolean>;
  };
  editing?: {
    /** Its value is the element's second word. An element that lacks it is not edited. */
    field: Field;
    save: (place: Place, element: Element, value: Bytes) => Promise<unknown>;
  };
  remove: (place: Place, element: Element) => Promise<unknown>;
  moreTools?: (place: Place, element: Element) => ComponentChildren;
}

/** Asks for less, until the reply is within the studio's limit. */
async function fittingPage(
  { page, lighterPage = page, noun }: Collection,
  request: Request,
): Promise<Page> {
  const unlessTooLong = (thrown: unknown): undefined => {
    if (!isTooLong(thrown)) throw thrown;
  };
  const whole = await page(request).catch(unlessTooLong);
  if (whole) return whole;
  const note = `These ${noun[1]} are large, so this page has fewer of them.`;
  for (const count of LIGHTER_PAGE_SIZES.filter((size) => size <= request.count)) {
    const lighter = await lighterPage({ ...request, count }).catch(unlessTooLong);
    if (lighter) return { note, ...lighter };
  }
  throw new Error(`The next ${noun[0]} is too large for the studio. The input above finds others.`);
}

function addingQuestion({ adding, noun }: Collection, { client, key }: Place): Question {
  return {
    title: `New ${noun[0]}`,
    fields: adding.fields,
    verb: "Add",
    submit: async (...values) => {
      const { exists, refusesByZero } = adding;
      const command = adding.command(key, ...values);
      const refusal = new Error(`This ${noun[0]} exists already.`);
      if (exists) {
        const checkAbsent = async (connection: Client): Promise<void> => {
          if (await exists({ client: connection, key }, values[0]!)) throw refusal;
        };
        await client.callIf(key, checkAbsent, [command]);
      } else if ((await client.call(...command)) === 0 && refusesByZero) {
        throw refusal;
      }
    },
  };
}

function toolsColumn(collection: Collection, place: Place, onChange: () => void): Column<Element> {
  const {
    noun: [noun],
    editing,
  } = collection;
  const cell = (element: Element): VNode => {
    const text = <Text bytes={element[0]} />;
    const removing: Question = {
      title: `Remove this ${noun}?`,
      text,
      verb: "Remove",
      isDestructive: true,
      submit: () => collection.remove(place, element),
    };
    const changing: Question | false | undefined = element.length > 1 &&
      editing && {
        title: `Edit the ${noun}`,
        text,
        fields: [{ ...editing.field, initial: element[1] }],
        verb: "Save",
        submit: (value) => editing.save(place, element, value),
      };
    return (
      <>
        {collection.moreTools?.(place, element)}
        {changing && (
          <Button
            label="Edit"
            icon="edit"
            look="bare"
            onClick={() => askThen(changing, onChange)}
          />
        )}
        <Button
          label="Remove"
          icon="remove"
          look="bare"
          onClick={() => askThen(removing, onChange)}
        />
      </>
    );
  };
  return { title: "", look: "tools", cell };
}

export function Elements({
  name,
  revision,
  onChange,
  collection,
}: ViewerProps & { collection: Collection }): VNode {
  const place = { client: useClient(), key: name };
  const [draft, setDraft] = useState("");
  // `cursors` leads to the page in sight, so that the user can go back.
  const [view, setView] = useState({ sought: "", count: PAGE_SIZES[0]!, cursors: [] as Bytes[] });
  const { sought, count, cursors } = view;
  const loadPage = (): Promise<[Page, number]> =>
    Promise.all([
      fittingPage(collection, { ...place, cursor: cursors.at(-1) ?? null, sought, count }),
      collection.length(place),
    ]);
  const load = useRevised(loadPage, [view], revision);
  const columns = [...collection.columns, toolsColumn(collection, place, onChange)];
  const [page, length] = load.value ?? [];
  const next = page?.next ?? null;
  return (
    <>
      <Form
        class="toolbar"
        onSubmit={() => setView({ count, sought: readFilter(draft), cursors: [] })}
      >
        <Input label={collection.finder} value={draft} onInput={setDraft} />
        <Button label="Find" icon="search" look="bare" />
        <Select
          label="Page size"
          options={PAGE_SIZES}
          chosen={count}
          nameOf={(size) => `${size} a page`}
          onChoose={(count) => setView({ ...view, count })}
        />
        <Button
          label="Add"
          icon="add"
          onClick={() => askThen(addingQuestion(collection, place), onChange)}
        />
      </Form>
      {page?.note && <Notice tone="plain">{page.note}</Notice>}
      <Loaded load={load}>
        {([{ elements }]) => (
          <Table
            columns={columns}
            rows={elements}
            keyOf={([id]) => id}
            empty={
              <Empty title={`No ${collection.noun[1]} here`}>
                {next !== null && <p>The next page searches further.</p>}
              </Empty>
            }
          />
        )}
      </Loaded>
      <Pager
        onBack={
          cursors.length > 0 ? () => setView({ ...view, cursors: cursors.slice(0, -1) }) : undefined
        }
        onNext={next === null ? undefined : () => setView({ ...view, cursors: [...cursors, next] })}
      >
        {length !== undefined && formatCount(length, ...collection.noun)}
        {(cursors.length > 0 || next !== null) && ` · page ${cursors.length + 1}`}
      </Pager>
    </>
  );
}
