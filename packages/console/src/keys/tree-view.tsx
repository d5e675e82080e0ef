/**
 * Renders the key tree, with keyboard navigation. The list is virtualized: only visible rows are in the DOM, so a level
 * may have any number of keys.
 */

import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { Button } from "../components/controls.tsx";
import { countText } from "../components/number-format.ts";
import { isRefusal } from "../member/api-client.ts";
import { textOfKey } from "../member/bytes.ts";
import { goTo, hrefOf } from "../routing.ts";
import { type Change, type KeyTree, NEXT_PAGE, type Row } from "./key-tree.ts";

const ROW_PX = 32;
/** The number of extra rows rendered beyond each edge, for smooth scrolling. */
const BEYOND = 8;

interface TreeViewProps extends Omit<RowProps, "row" | "change"> {
  readonly tree: KeyTree;
  /** The selected key, as display text. */
  readonly openKey: string;
  readonly onShown: (rows: readonly Row[]) => void;
}

export function TreeView({ tree, openKey, onShown, ...rowProps }: TreeViewProps) {
  const { search, moment } = rowProps;
  const element = useRef<HTMLDivElement>(null);
  const [{ top, height }, setView] = useState({ top: 0, height: 600 });
  const [activeId, setActive] = useState<string | null>(null);
  const { rows } = tree;
  const first = Math.max(0, Math.floor(top / ROW_PX) - BEYOND);
  const last = Math.min(rows.length, Math.ceil((top + height) / ROW_PX) + BEYOND);
  const drawn = rows.slice(first, last);
  const found = rows.findIndex(({ id }) => id === activeId);
  const openIndex = openKey === "" ? -1 : rows.findIndex(({ id }) => id === openKey);
  const active = found >= 0 ? found : Math.max(0, openIndex);

  useLayoutEffect(() => {
    const measure = (): void => {
      const { scrollTop, clientHeight } = element.current!;
      setView({ top: scrollTop, height: clientHeight });
    };
    const observer = new ResizeObserver(measure);
    observer.observe(element.current!);
    return () => observer.disconnect();
  }, []);
  useEffect(() => element.current?.scrollTo({ top: 0 }), [tree.root]);
  useEffect(() => {
    if (openIndex >= 0) scrollTo(openIndex);
  }, [openKey, openIndex >= 0]);
  useEffect(() => {
    onShown(rows.slice(Math.floor(top / ROW_PX), Math.ceil((top + height) / ROW_PX)));
  }, [rows, top, height]);

  const scrollTo = (index: number): void => {
    const at = index * ROW_PX;
    const { scrollTop, clientHeight } = element.current!;
    if (at < scrollTop) element.current!.scrollTop = at;
    else if (at + ROW_PX > scrollTop + clientHeight) element.current!.scrollTop = at + ROW_PX - clientHeight;
  };
  const activate = (index: number): void => {
    const to = Math.min(Math.max(index, 0), rows.length - 1);
    if (to < 0) return;
    setActive(rows[to]!.id);
    scrollTo(to);
  };
  const use = (row: Row): void => {
    if (row.kind === "key") goTo("keys", row.entry.text, moment);
    else if (isNothingFound(row, search)) goTo("keys", search, moment);
    else if (row.kind === "group") void (row.isOpen ? tree.close(row.entry) : tree.open(row.entry));
    else if (row.kind === "more" || row.kind === "error") void tree.loadMore(row.level);
  };
  const pressed = (event: KeyboardEvent): void => {
    const row = rows[active];
    if (row === undefined || event.target !== event.currentTarget || event.ctrlKey || event.metaKey) return;
    const page = Math.floor(height / ROW_PX) - 1;
    const moves: Readonly<Record<string, () => void>> = {
      ArrowDown: () => activate(active + 1),
      ArrowUp: () => activate(active - 1),
      PageDown: () => activate(active + page),
      PageUp: () => activate(active - page),
      Home: () => activate(0),
      End: () => activate(rows.length - 1),
      Enter: () => use(row),
      " ": () => use(row),
      ArrowRight: () => (row.kind === "group" && !row.isOpen ? use(row) : activate(active + 1)),
      ArrowLeft: () => {
        if (row.kind === "group" && row.isOpen) use(row);
        else activate(rows.findLastIndex(({ depth }, i) => i < active && depth < row.depth));
      },
    };
    const move = moves[event.key];
    if (move === undefined) return;
    event.preventDefault();
    move();
  };

  return (
    <div
      ref={element}
      class="tree"
      role="tree"
      aria-label="Keys"
      tabIndex={0}
      aria-activedescendant={active >= first && active < last ? `row-${active}` : undefined}
      onKeyDown={pressed}
      onScroll={({ currentTarget }) => setView({ top: currentTarget.scrollTop, height: currentTarget.clientHeight })}
    >
      <div role="presentation" style={{ height: `${rows.length * ROW_PX}px` }}>
        <div role="presentation" style={{ transform: `translateY(${first * ROW_PX}px)` }}>
          {drawn.map((row, i) => (
            // biome-ignore lint/a11y/useKeyWithClickEvents: the tree itself has the focus and takes the keys
            <div
              key={row.id}
              id={`row-${first + i}`}
              role="treeitem"
              tabIndex={-1}
              aria-level={row.depth + 1}
              aria-expanded={row.kind === "group" ? row.isOpen : undefined}
              aria-selected={row.id === openKey}
              class={`tree-row ${row.kind} ${first + i === active ? "active" : ""}`}
              style={{ height: `${ROW_PX}px`, paddingInlineStart: `${row.depth * 16 + 6}px` }}
              onClick={({ target, currentTarget }) => {
                setActive(row.id);
                // A key's name is a link, which handles its own clicks.
                if (row.kind !== "key" || target === currentTarget) use(row);
              }}
            >
              <RowContents row={row} change={"entry" in row ? tree.changeOf(row.entry.text) : null} {...rowProps} />
            </div>
          ))}
        </div>
      </div>
    </div>
  );
}

interface RowProps {
  readonly row: Row;
  /** The key's recent change, which the row highlights; null if there is none. */
  readonly change: Change | null;
  /** The search text, which is a prefix of all listed keys. */
  readonly search: string;
  /** The point in time from the URL. The tree is read-only unless this is "", the present. */
  readonly moment: string;
  readonly explain: (error: Error) => Error;
  /** These three handle the buttons of a row that groups the keys under a prefix, and receive that prefix. */
  readonly onNew: (prefix: string) => void;
  readonly onExport: (prefix: string) => void;
  readonly onDelete: (prefix: string) => void;
}

/** Renders the contents of one tree row. */
function RowContents({ row, change, search, moment, explain, onNew, onExport, onDelete }: RowProps) {
  if (!("entry" in row)) return <Note row={row} search={search} moment={moment} explain={explain} />;
  const { entry, label, kind } = row;
  const { text } = entry;
  const name = (
    <>
      <bdi class={change === "deleted" ? "gone" : ""}>{label === "" ? "(empty name)" : label}</bdi>
      {change !== null && <span class={`badge ${change === "deleted" ? "bad" : "accent"}`}>{change}</span>}
    </>
  );
  if (kind === "key") {
    return (
      <a class="tree-name" href={hrefOf("keys", text, moment)} tabIndex={-1} title={text}>
        {name}
      </a>
    );
  }

  const isNow = moment === "";
  return (
    <>
      <span class="tree-name" title={text}>
        {name}
      </span>
      <span class="tree-tools">
        {isNow && <Button text="New" class="quiet" title={`New key below ${text}`} onClick={only(() => onNew(text))} />}
        <Button
          text="Export"
          class="quiet"
          title={`Export all keys below ${text}`}
          onClick={only(() => onExport(text))}
        />
        {isNow && (
          <Button
            text="Delete"
            class="quiet"
            title={`Delete all keys below ${text}`}
            onClick={only(() => onDelete(text))}
          />
        )}
      </span>
    </>
  );
}

/** Renders a status row: "show more", loading, empty or error. */
function Note({ row, search, moment, explain }: Pick<RowProps, "row" | "search" | "moment" | "explain">) {
  const { kind, level, depth } = row;
  if (level.search !== null) return <SearchNote row={row} explain={explain} />;
  if (kind === "more") return <span class="tree-action">Show {countText(NEXT_PAGE)} more</span>;
  if (kind === "loading") return <span class="faint">Loading…</span>;
  if (kind === "error") {
    return <Failed message={explain(level.error!).message} />;
  }
  if (depth > 0) return <span class="faint">Nothing here any more</span>;
  if (search === "") return <span class="faint">{moment === "" ? "There are no keys yet" : "There were no keys"}</span>;
  return (
    <span class="faint">
      No key has this prefix · <span class="tree-action">its history</span>
    </span>
  );
}

/**
 * True if this row is the "no match" row of a search. That row links to the key that the user typed, because the key
 * may have been deleted and still have a history.
 */
function isNothingFound({ kind, depth, level }: Row, search: string): boolean {
  return kind === "empty" && depth === 0 && level.search === null && search !== "";
}

function Failed({ message }: { message: string }) {
  return (
    <span class="tree-error" title={message}>
      {message.charAt(0).toUpperCase() + message.slice(1)} · <span class="tree-action">try again</span>
    </span>
  );
}

/** Shows the progress of a substring search. */
function SearchNote({ row: { kind, level }, explain }: Pick<RowProps, "row" | "explain">) {
  const search = level.search!;
  // Strip the 0xff bytes from the displayed search position. They were appended to the cursor to skip the keys that
  // begin with the search text.
  const upTo = search.behind === null ? "" : ` up to ${textOfKey(search.behind).replace(/(\\xff){8}$/, "")}`;
  if (kind === "inside") return <span class="faint">Inside of names:</span>;
  if (kind === "loading") return <span class="faint">Searching all names{upTo && `, done${upTo}`}…</span>;
  if (kind === "empty") return <span class="faint">No other name contains this</span>;
  if (kind === "more") {
    return (
      <span class="tree-name" title={`Searched the names${upTo}`}>
        <span class="tree-action">Continue searching</span>
        <bdi class="faint">searched{upTo}</bdi>
      </span>
    );
  }
  if (isRefusal(level.error)) return <span class="faint">Substring search requires read access to all keys</span>;
  return <Failed message={explain(level.error!).message} />;
}

/** Wraps a click handler so that the click does not also expand or collapse the tree row. */
function only(action: () => void): (event: Event) => void {
  return (event) => {
    event.stopPropagation();
    action();
  };
}
