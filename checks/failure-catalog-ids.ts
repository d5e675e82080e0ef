/**
 * Keeps IDs such as LE-11 consistent with the table in docs/internals/failure-catalog.md. Each id is a row there, which says what guards
 * against the failure and links tests. Tests name the ids they cover in a comment, `covers: LE-11, LE-12`; source and docs give
 * the reason in words instead. The rule also rejects section signs: a comment's reader may not have the document.
 */
import { posix } from "node:path";
import { type Finding, findingAt, isTestFile, type Repository } from "./repository.ts";

const PAGE = "docs/internals/failure-catalog.md";

const ID = /\b[A-Z][A-Z0-9]?-\d{2}\b/g;
/** Matches a `covers:` tag to the end of its line, where it may name the relevant part of the test in parentheses. */
const MARK = /\bcovers: (?=[A-Z][A-Z0-9]?-\d{2}\b).*/g;
/** Tests also use ids as keys of their data. */
const KEY = /"[A-Z][A-Z0-9]?-\d{2}"/g;
const LINK = /\]\(([^)#\s]+)[^)]*\)/g;

export function* references(repository: Repository): Generator<Finding> {
  const rows = new Map<string, Row>();
  for (const row of rowsOf(repository.text(PAGE) ?? "")) {
    if (rows.has(row.id))
      yield { path: PAGE, line: row.line, advice: `${row.id} has two rows: give this one a free id` };
    else rows.set(row.id, row);
  }
  for (const path of repository.paths) {
    // The rules themselves are about ids and section signs.
    if (!/\.(ts|md)$/.test(path) || path.startsWith("checks/")) continue;
    const text = repository.text(path) ?? "";
    for (const { index } of text.matchAll(/§/g)) {
      yield findingAt(
        path,
        text,
        index,
        'write the fact instead of "§"; for a public document, also name its "section"',
      );
    }
    // The simulator's mutants are named after the rows, and a separate test checks them against the catalog.
    if (path === PAGE || path.startsWith("packages/sim/mutants/")) continue;
    const allowed = isTestFile(path) ? [...text.matchAll(MARK), ...text.matchAll(KEY)] : [];
    for (const { index, 0: id } of text.matchAll(ID)) {
      if (!allowed.some((match) => match.index <= index && index < match.index + match[0].length)) {
        yield findingAt(path, text, index, `write the reason instead of ${id}; only "covers:" marks in tests name ids`);
      } else if (!rows.has(id)) {
        yield findingAt(path, text, index, `${id} has no row in ${PAGE}: add it, or remove the mark`);
      }
    }
  }
  for (const [id, { line, guard, tests }] of rows) {
    if (guard === "") yield { path: PAGE, line, advice: `say what guards against ${id}` };
    const links = [...tests.matchAll(LINK)];
    if (links.length === 0) yield { path: PAGE, line, advice: `link a test that covers ${id}` };
    for (const { 1: link = "" } of links) {
      const test = repository.text(posix.join(posix.dirname(PAGE), link));
      if (test === undefined || marksOf(test).has(id)) continue;
      yield { path: PAGE, line, advice: `${link} has no mark "covers: ${id}": add it there, or link another test` };
    }
  }
}

interface Row {
  readonly id: string;
  readonly line: number;
  readonly guard: string;
  readonly tests: string;
}

/** The page's rows: `| LE-11 | what went wrong | what guards against it here | [test](…) |`. */
function rowsOf(page: string): Row[] {
  const rows: Row[] = [];
  for (const [index, line] of page.split("\n").entries()) {
    const [, id = "", , guard = "", tests = ""] = line.split(/(?<!\\)\|/).map((cell) => cell.trim());
    if (id.match(ID)?.[0] === id) rows.push({ id, line: index + 1, guard, tests });
  }
  return rows;
}

function marksOf(test: string): Set<string> {
  return new Set((test.match(MARK) ?? []).flatMap((mark) => mark.match(ID) ?? []));
}
