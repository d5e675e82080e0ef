/** The left pane of the "Keys" page: a search field and the tree of matching keys. */

import { useCallback, useEffect, useMemo, useRef, useState } from "preact/hooks";
import { readRole, readUser } from "../access/access-calls.ts";
import { describe } from "../access/permissions.ts";
import { isTakenElsewhere, Link, submitting } from "../components/controls.tsx";
import { ErrorNotice, Notice } from "../components/notice.tsx";
import { isRefusal, type Member, refusalInWords } from "../member/api-client.ts";
import { keyOfText, textOfKey } from "../member/bytes.ts";
import { pause, useFollowed, useLoaded, usePage, useSession } from "../page-hooks.ts";
import { goTo, hrefOf } from "../routing.ts";
import { type ListRequest, listKeys } from "./key-calls.ts";
import { KeyTree, type Row } from "./key-tree.ts";
import type { Past } from "./point-in-time.ts";
import { TreeView } from "./tree-view.tsx";
import { refreshVisible } from "./visible-keys.ts";

const SEPARATORS = ["/", ":", ".", "-", "|"] as const;
/** Debounce delays after typing and scrolling, before a request is sent. */
const TYPING_MS = 120;
const SCROLLING_MS = 300;
const RESTING_MS = 300;
/** How long a changed key stays highlighted. */
const MARKED_MS = 6000;
/** The maximum number of roles read to find a user's readable keys. */
const ROLES_MAX = 20;

interface KeyBrowserProps {
  /** The selected key, as display text. */
  readonly openKey: string;
  /** The past revision that the user is browsing; null if the user is viewing the current keys. */
  readonly past: Past | null;
  readonly onNew: (prefix: string) => void;
  readonly onExport: (prefix: string) => void;
  readonly onDelete: (prefix: string) => void;
}

export function KeyBrowser({ openKey, past, onNew, onExport, onDelete }: KeyBrowserProps) {
  const { session } = useSession();
  const [search, setSearch] = useState("");
  const [separator, setSeparator] = useState<string>("/");
  const [, redraw] = useState({});
  const { member, deletions } = usePage();
  // Substring matches are too expensive to poll, so the search is repeated only after a deletion on this page.
  const lastDeletion = deletions.all.use()[0];
  const { moment, revision } = past ?? { moment: "", revision: 0 };
  const list = (request: ListRequest, signal?: AbortSignal) => listKeys(member, { ...request, revision }, signal);
  const tree = useMemo(() => new KeyTree(separator, list, () => redraw({})), [separator, revision]);
  /**
   * The previous key tree. When the user switches to another revision, the prefixes that were expanded in it are
   * expanded again.
   */
  const lastTree = useRef(tree);
  const element = useRef<HTMLElement>(null);

  useEffect(() => {
    const controller = new AbortController();
    const show = async (): Promise<void> => {
      const text = keyOfText(search);
      await tree.showBelow(text, controller.signal);
      if (lastTree.current !== tree) await tree.openLike(lastTree.current, controller.signal);
      if (!controller.signal.aborted) lastTree.current = tree;
      if (search === "") return;
      // Substring search is more expensive for the member, so it waits until the user stops typing.
      await pause(RESTING_MS, controller.signal);
      await tree.showInside(text, controller.signal);
    };
    const timer = setTimeout(show, search === "" ? 0 : TYPING_MS);
    return () => {
      clearTimeout(timer);
      controller.abort();
    };
  }, [tree, search, search === "" ? null : lastDeletion]);
  useEffect(() => void tree.reveal(keyOfText(openKey)), [tree, openKey]);

  useEffect(() => {
    const pressed = (event: KeyboardEvent): void => {
      if (event.key !== "/" || event.ctrlKey || event.metaKey || event.altKey || isTakenElsewhere(event)) return;
      event.preventDefault();
      element.current?.querySelector("input")?.select();
    };
    document.addEventListener("keydown", pressed);
    return () => document.removeEventListener("keydown", pressed);
  }, []);

  const shown = useRef<readonly Row[]>([]);
  const [shownIds, setShownIds] = useState("");
  const timer = useRef<number | undefined>(undefined);
  const onShown = useCallback((rows: readonly Row[]) => {
    shown.current = rows;
    clearTimeout(timer.current);
    timer.current = setTimeout(() => setShownIds(`${rows[0]?.id}\n${rows.at(-1)?.id}\n${rows.length}`), SCROLLING_MS);
  }, []);
  const { error } = useFollowed(
    // Past revisions are immutable, so their rows are not refreshed.
    (_, signal) =>
      refreshVisible(
        tree,
        past === null ? shown.current.filter(({ level }) => tree.has(level)) : [],
        list,
        signal,
        () => performance.now(),
      ),
    [tree, shownIds],
  );
  const { hasMarks } = tree;
  useEffect(() => {
    if (!hasMarks) return;
    const sweeping = setInterval(() => tree.forgetMarks(performance.now() - MARKED_MS), 1000);
    return () => clearInterval(sweeping);
  }, [tree, hasMarks]);

  const typed = textOfKey(keyOfText(search));
  const action = search === "" ? "list all keys" : `list the keys that begin with ${typed}`;
  const user = session?.user ?? null;
  const explain = (error: Error): Error => refusalInWords(error, user, action);
  const rootError = tree.root.error;
  const toTree = (): void => element.current?.querySelector<HTMLElement>("[role=tree]")?.focus();
  const openTyped = submitting(() => {
    const isKey = tree.root.entries?.some(({ text, revision }) => text === typed && revision !== null);
    if (isKey) goTo("keys", typed, moment);
    else toTree();
  });
  return (
    <section class="card key-browser" ref={element} aria-label="All keys">
      <form class="key-search" onSubmit={openTyped}>
        <input
          type="search"
          aria-label="Find keys"
          placeholder="Find keys…"
          title="Press / to search"
          autocomplete="off"
          autocapitalize="off"
          spellcheck={false}
          value={search}
          onInput={({ currentTarget }) => setSearch(currentTarget.value)}
          onKeyDown={(event) => {
            if (event.key !== "ArrowDown") return;
            event.preventDefault();
            toTree();
          }}
        />
        <select
          aria-label="Group names at"
          title="Group names at"
          value={separator}
          onChange={({ currentTarget }) => setSeparator(currentTarget.value)}
        >
          {SEPARATORS.map((each) => (
            <option key={each} value={each}>
              by {each}
            </option>
          ))}
          <option value="">flat</option>
        </select>
      </form>
      {rootError === null && <ErrorNotice error={error} action={action} />}
      {isRefusal(rootError) && user !== null ? (
        <ReadableKeys
          key={user}
          user={user}
          moment={moment}
          refusal={explain(rootError!).message}
          onPrefix={setSearch}
        />
      ) : (
        <TreeView
          tree={tree}
          openKey={openKey}
          search={search}
          moment={moment}
          onShown={onShown}
          onNew={onNew}
          onExport={onExport}
          onDelete={onDelete}
          explain={explain}
        />
      )}
    </section>
  );
}

interface ReadableKeysProps {
  readonly user: string;
  readonly moment: string;
  /** The permission error to display, such as "user ann may not list all keys". */
  readonly refusal: string;
  readonly onPrefix: (text: string) => void;
}

/** Shows links to the readable keys and prefixes of a user who may not list all keys. */
export function ReadableKeys({ user, moment, refusal, onPrefix }: ReadableKeysProps) {
  const { value: readable = [] } = useLoaded((member, signal) => readableBy(member, user, signal));
  return (
    <Notice kind="info">
      {`${refusal.charAt(0).toUpperCase()}${refusal.slice(1)}.`}
      {readable.length > 0 && " This user may read:"}
      <ul class="readable">
        {readable.slice(0, 50).map(({ text, isPrefix }) => (
          <li key={`${text}${isPrefix}`}>
            {isPrefix ? (
              <button type="button" class="quiet mono" onClick={() => onPrefix(text)}>
                <bdi>{text}</bdi>…
              </button>
            ) : (
              <Link class="mono" to={hrefOf("keys", text, moment)} text={text} />
            )}
          </li>
        ))}
      </ul>
    </Notice>
  );
}

interface Readable {
  /** The key or prefix, as text. */
  readonly text: string;
  readonly isPrefix: boolean;
}

/** Returns the keys and prefixes that a user's roles may read. Other kinds of range are omitted. */
async function readableBy(member: Member, user: string, signal: AbortSignal): Promise<readonly Readable[]> {
  const roles = (await readUser(member, user, signal)) ?? [];
  const permissions = await Promise.all(roles.slice(0, ROLES_MAX).map((role) => readRole(member, role, signal)));
  return permissions.flat().flatMap((permission) => {
    const range = permission?.canRead === true ? describe(permission) : null;
    const isPrefix = range?.kind === "prefix";
    return isPrefix || range?.kind === "key" ? [{ text: range.text, isPrefix }] : [];
  });
}
