/** The console's entry point. Renders the layout around every page: the menu, the login status and the login dialog. */
import "./styles.css";
import { type ComponentType, render } from "preact";
import { useEffect } from "preact/hooks";
import { AccessPage } from "./access/access-page.tsx";
import { Account, LogIn } from "./access/login.tsx";
import { ClusterPage } from "./cluster/cluster-page.tsx";
import { Notice } from "./components/notice.tsx";
import { KeysPage } from "./keys/keys-page.tsx";
import { LeasesPage } from "./leases/leases-page.tsx";
import { LoadPage } from "./load/load-page.tsx";
import { Page, PageContext, usePage, useSession } from "./page-hooks.ts";
import { hrefOf, type PageProps, useRoute } from "./routing.ts";

/** The layout around every page: the menu, the login status and the login dialog. */
function Shell() {
  const { page: name, place, moment } = useRoute();
  const { lastUser, isAsked } = useSession();
  const { member, firstLoads } = usePage();
  const isWaiting = member.longWaits.use() > 0;
  const isLoading = firstLoads.use() > 0;
  const page = PAGES.find((each) => each.name === name) ?? PAGES[0];
  useEffect(() => {
    document.title = `${page.title} · Quorate`;
    // Scroll the current page's menu entry into view, because a phone shows only part of the menu.
    document.querySelector("nav [aria-current]")?.scrollIntoView({ block: "nearest", inline: "nearest" });
  }, [page]);
  return (
    <>
      <header class="top">
        <a class="brand" href={hrefOf("cluster")}>
          <img src="icon.svg" alt="" width="24" height="24" />
          Quorate
        </a>
        <nav aria-label="Pages">
          {PAGES.map((each) => (
            <a key={each.name} href={hrefOf(each.name)} aria-current={each === page ? "page" : undefined}>
              {each.title}
            </a>
          ))}
        </nav>
        <Account />
      </header>
      <main>
        {isWaiting && page.name !== "cluster" && (
          <div class="long-wait">
            <Notice kind="warning">
              The request is taking a long time. <a href={hrefOf("cluster")}>View the cluster status</a>
            </Notice>
          </div>
        )}
        {/* The page is remounted when a different user logs in. If the same user logs in again, the page keeps its state. */}
        <page.View key={lastUser} place={page.name === name ? place : ""} moment={moment} />
        {isLoading && (
          <p class="loading" role="status">
            Loading…
          </p>
        )}
      </main>
      {isAsked && <LogIn />}
    </>
  );
}

/** The console's pages, in the order of the menu. */
interface Section {
  /** The first URL segment after "#/". */
  readonly name: string;
  readonly title: string;
  readonly View: ComponentType<PageProps>;
}

const PAGES: readonly [Section, ...Section[]] = [
  { name: "cluster", title: "Cluster", View: ClusterPage },
  { name: "keys", title: "Keys", View: KeysPage },
  { name: "leases", title: "Leases and locks", View: LeasesPage },
  { name: "access", title: "Users and roles", View: AccessPage },
  { name: "load", title: "Load", View: LoadPage },
];

const thisPage = new Page();
addEventListener("beforeunload", (event) => {
  if (thisPage.hasUnfinishedWork) event.preventDefault();
});

render(
  <PageContext.Provider value={thisPage}>
    <Shell />
  </PageContext.Provider>,
  document.body,
);
