/** What pages have in common that list something, and show one of it by itself. */

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { hrefOf } from "../routing.ts";
import { Button } from "./controls.tsx";
import { ErrorNotice } from "./notice.tsx";
import { countText } from "./number-format.ts";
import "./lists.css";

interface CardProps {
  readonly title: string;
  /** How many there are in all; 0: not shown. */
  readonly count?: number;
  /** Stands at the end of the head: a button, or a form to look something up. */
  readonly tool?: ComponentChildren;
  readonly error?: Error | null;
  readonly children?: ComponentChildren;
}

export function Card({ title, count = 0, tool, error = null, children }: CardProps) {
  return (
    <section class="card" aria-label={title}>
      <header>
        <h2>{title}</h2>
        {count > 0 && <span class="badge">{countText(count)}</span>}
        {tool}
      </header>
      <ErrorNotice error={error} />
      {children}
    </section>
  );
}

interface DetailProps {
  /** The page that lists all of them, with its title. */
  readonly from: readonly [page: string, title: string];
  readonly title: ComponentChildren;
  readonly children: ComponentChildren;
}

export function Detail({ from: [page, all], title, children }: DetailProps) {
  return (
    <div class="stack listed">
      <header>
        <a href={hrefOf(page)}>← {all}</a>
        <h1 class="page-name">{title}</h1>
      </header>
      {children}
    </div>
  );
}

interface TruncatedListProps {
  /** Those that are named. */
  readonly names: readonly string[];
  /** How many there are in all. */
  readonly count: number;
  readonly class: string;
  readonly children: (name: string) => ComponentChildren;
}

/** The first of many, and how many more there are. */
export function TruncatedList({ names, count, class: look, children }: TruncatedListProps) {
  return (
    <ul class={look}>
      {names.map((name) => (
        <li key={name}>{children(name)}</li>
      ))}
      {count > names.length && <li class="faint">and {countText(count - names.length)} more</li>}
    </ul>
  );
}

interface FindProps {
  readonly label: string;
  readonly hint: string;
  readonly onFind: (typed: string) => void;
  /** What was wrong with what was typed. */
  readonly children?: ComponentChildren;
}

/** Opens something by its name, or by its id. */
export function Find({ label, hint, onFind, children }: FindProps) {
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    onFind(String(new FormData(event.currentTarget as HTMLFormElement).get("typed")));
  };
  return (
    <form class="find push" onSubmit={submit}>
      {children}
      <input name="typed" class="mono" aria-label={label} placeholder={hint} autocomplete="off" required />
      <button type="submit">Look up</button>
    </form>
  );
}

/** The part of a long list that is on the screen, and what leads to the others. */
export function usePagination<Item>(items: readonly Item[], pageSize: number) {
  const [wanted, setWanted] = useState(0);
  const start = pageStart(items.length, wanted, pageSize);
  const pager = <Pager count={items.length} start={start} pageSize={pageSize} onMove={setWanted} />;
  return { shown: items.slice(start, start + pageSize), pager };
}

interface PagerProps {
  readonly count: number;
  /** How many of the list come before those on the screen. */
  readonly start: number;
  readonly pageSize: number;
  readonly onMove: (start: number) => void;
}

export function Pager({ count, start, pageSize, onMove }: PagerProps) {
  if (count <= pageSize) return null;
  const end = Math.min(start + pageSize, count);
  return (
    <nav class="row pager" aria-label="Pagination">
      <span class="faint">
        {countText(start + 1)} to {countText(end)} of {countText(count)}
      </span>
      <Button text="Back" class="push" disabled={start === 0} onClick={() => onMove(Math.max(0, start - pageSize))} />
      <Button text="Next" disabled={end === count} onClick={() => onMove(end)} />
    </nav>
  );
}

/** Where a page begins after the list may have become shorter. */
export function pageStart(count: number, wanted: number, pageSize: number): number {
  return wanted < count ? wanted : Math.max(0, Math.floor((count - 1) / pageSize) * pageSize);
}
