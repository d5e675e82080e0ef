/** Shared components for list pages and detail pages. */

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { hrefOf } from "../routing.ts";
import { Button, submitting } from "./controls.tsx";
import { ErrorNotice } from "./notice.tsx";
import { countText } from "./number-format.ts";
import "./lists.css";

interface CardProps {
  readonly title: string;
  /** The total item count; hidden if 0. */
  readonly count?: number;
  /** A control at the end of the header: a button or a lookup form. */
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

interface TableProps {
  /** The headings; "" for a column of buttons. */
  readonly columns: readonly string[];
  readonly class: string;
  /** The rows. */
  readonly children: ComponentChildren;
}

export function Table({ columns, class: look, children }: TableProps) {
  return (
    <table class={look}>
      <thead>
        <tr>
          {columns.map((column) => (
            <th key={column}>{column}</th>
          ))}
        </tr>
      </thead>
      <tbody>{children}</tbody>
    </table>
  );
}

interface DetailProps {
  /** The parent list page and its title. */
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
  /** The names to display. */
  readonly names: readonly string[];
  /** The total number of items. */
  readonly count: number;
  readonly class: string;
  readonly children: (name: string) => ComponentChildren;
}

/** Lists the first few items, followed by "and N more". */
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
  /** A validation error to display. */
  readonly children?: ComponentChildren;
}

/** A form that opens an item by its name or ID. */
export function Find({ label, hint, onFind, children }: FindProps) {
  return (
    <form class="find push" onSubmit={submitting((field) => onFind(field("typed")))}>
      {children}
      <input name="typed" class="mono" aria-label={label} placeholder={hint} autocomplete="off" required />
      <button type="submit">Look up</button>
    </form>
  );
}

/** Returns the current page of a list, and the pager control. */
export function usePagination<Item>(items: readonly Item[], pageSize: number) {
  const [wanted, setWanted] = useState(0);
  const start = pageStart(items.length, wanted, pageSize);
  const pager = <Pager count={items.length} start={start} pageSize={pageSize} onMove={setWanted} />;
  return { shown: items.slice(start, start + pageSize), pager };
}

interface PagerProps {
  readonly count: number;
  /** The index of the first item on the current page. */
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

/** Returns the page's start index, clamped in case the list has shrunk. */
export function pageStart(count: number, wanted: number, pageSize: number): number {
  return wanted < count ? wanted : Math.max(0, Math.floor((count - 1) / pageSize) * pageSize);
}
