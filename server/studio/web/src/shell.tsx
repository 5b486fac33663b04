// The frame around the pages. A new page gets a row in `PAGES`.

import type { VNode } from "preact";
import { useEffect, useMemo, useRef } from "preact/hooks";
import { Analysis } from "./pages/analysis/page";
import { Console } from "./pages/console/page";
import { Keys } from "./pages/keys/page";
import { Overview } from "./pages/overview/page";
import { Regions } from "./pages/regions";
import { Search } from "./pages/search/page";
import { Tenants } from "./pages/tenants/page";
import { Topology } from "./pages/topology/page";
import { Client } from "./server/client";
import { asBytes, asMap, asNumber } from "./server/resp";
import type { Bytes } from "./text/bytes";
import { Icon, type IconName } from "./ui/icons";
import { ServerContext, useLoad } from "./ui/loading";
import { Button, Select } from "./ui/parts";
import { type PageProps, currentDatabase, goTo, linkTo, useRoute } from "./ui/route";
import { Empty, Loaded } from "./ui/states";
import { Text } from "./ui/text";
import { toggleTheme } from "./ui/theme";

interface Page {
  id: IconName;
  title: string;
  View: (props: PageProps) => VNode;
}

const PAGES: Page[] = [
  { id: "overview", title: "Overview", View: Overview },
  { id: "keys", title: "Keys", View: Keys },
  { id: "console", title: "Console", View: Console },
  { id: "search", title: "Search", View: Search },
  { id: "analysis", title: "Analysis", View: Analysis },
  { id: "topology", title: "Topology", View: Topology },
  { id: "regions", title: "Regions", View: Regions },
  { id: "tenants", title: "Tenants", View: Tenants },
];

const DATABASES_LISTED_MAX = 256;

interface Basics {
  user: Bytes;
  isCluster: boolean;
  databases: number;
}

/** The user may be allowed only HELLO. */
async function loadBasics(): Promise<Basics> {
  const [hello, user, config] = await new Client(0).attempt([
    ["HELLO", 3],
    ["ACL", "WHOAMI"],
    ["CONFIG", "GET", "databases"],
  ]);
  const isCluster = asBytes(asMap(hello).get("mode")) === "cluster";
  const databases = asNumber(asMap(config).get("databases") ?? 16);
  return {
    user: typeof user === "string" ? user : "",
    isCluster,
    databases: isCluster ? 1 : databases,
  };
}

export function Shell({ onLeave }: { onLeave: () => void }): VNode {
  const { page: id, parameters } = useRoute();
  const page = PAGES.find((page) => page.id === (id || "overview"));
  const database = currentDatabase();
  const basics = useLoad(loadBasics, []);
  const { user = "", isCluster = false, databases = 1 } = basics.value ?? {};
  const server = useMemo(
    () => ({ client: new Client(database), isCluster }),
    [database, isCluster],
  );
  const main = useRef<HTMLElement>(null);
  const title = page?.title ?? "Not found";
  useEffect(() => {
    document.title = `${title} · ferrokit studio`;
  }, [title]);

  const listed = Array.from({ length: Math.min(databases, DATABASES_LISTED_MAX) }, (_, at) => at);
  return (
    <div class="shell">
      <button class="button skip" onClick={() => main.current?.focus()}>
        Skip to the page
      </button>
      <aside>
        <a class="brand" href={linkTo("overview")}>
          <img src="icon.svg" alt="" />
          <b>ferrokit</b> studio
        </a>
        <nav aria-label="Pages">
          {PAGES.map((it) => (
            <a href={linkTo(it.id)} aria-current={it === page ? "page" : undefined}>
              <Icon name={it.id} />
              {it.title}
            </a>
          ))}
        </nav>
        <footer>
          <div class="user">{user && <Text bytes={user} max={40} />}</div>
          <small>
            {location.host} · <a href="licenses.txt">licences</a>
          </small>
          <Button label="Light or dark" icon="theme" look="bare" onClick={toggleTheme} />
          <Button label="Log out" icon="leave" look="bare" onClick={onLeave} />
        </footer>
      </aside>
      <main ref={main} tabIndex={-1} class={page?.id}>
        <header>
          <h1>{title}</h1>
          {databases > 1 && (
            <Select
              label="Database"
              options={[...new Set([...listed, database])]}
              chosen={database}
              nameOf={(number) => `Database ${number}`}
              onChoose={(number) => goTo(linkTo(id, { db: String(number) }))}
            />
          )}
        </header>
        <ServerContext.Provider value={server}>
          <Loaded load={basics}>
            {() =>
              page ? (
                <page.View key={database} parameters={parameters} />
              ) : (
                <Empty title="The studio has no such page" />
              )
            }
          </Loaded>
        </ServerContext.Provider>
      </main>
    </div>
  );
}
