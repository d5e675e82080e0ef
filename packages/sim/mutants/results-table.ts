/** Formats mutant results: one terminal line per mutant, the totals, and the table in RESULTS.md. */
import { allowedSecondsOf, DEFAULT_SECONDS, isMutant, type KnownBug, type Mutant } from "./mutant.ts";
import type { SearchResult, Verdict } from "./mutant-search.ts";

const BEGIN = "<!-- begin of what `npm run sim:mutants -- --write` writes -->";
const END = "<!-- end of what it writes -->";
const HEAD = [
  "| id | fault | loses data | result | world | seconds | oracle |",
  "| --- | --- | --- | --- | --- | ---: | --- |",
];

/** The part of a search result that the table stores. */
type Result = Omit<SearchResult, "detail">;
/** Results, keyed by mutant ID. */
type Results = ReadonlyMap<string, Result>;

/** Returns the terminal line for a mutant, plus a line of detail unless the verdict is "found" or "not found". */
export function lineOf(id: string, { verdict, world, seconds, oracle, detail }: SearchResult): string {
  const time = seconds === null ? "" : `${seconds.toFixed(1)} s`;
  const line = `${id.padEnd(28)} ${verdict.padEnd(13)} ${(world ?? "").padEnd(16)} ${time.padStart(8)}  ${oracle ?? ""}`;
  return verdict === "found" || verdict === "not found" ? line.trimEnd() : `${line.trimEnd()}\n    ${detail}`;
}

/** Returns the totals for `bugs`, one sentence per category. A mutant without a result counts as not found. */
export function totalsOf(bugs: readonly KnownBug[], results: Results): string[] {
  const mutants = bugs.filter(isMutant);
  const isHard = (mutant: Mutant): boolean => allowedSecondsOf(mutant) > DEFAULT_SECONDS;
  const share = (name: string, some: readonly Mutant[]): string[] => {
    if (some.length === 0) return [];
    const missed = some.filter(({ id }) => results.get(id)?.verdict !== "found").map(({ id }) => id);
    const count = some.length - missed.length;
    const found = `${name}: ${count} of ${some.length} (${Math.floor((100 * count) / some.length)} %)`;
    return [missed.length === 0 ? `${found}.` : `${found}; not ${missed.join(", ")}.`];
  };
  const usual = mutants.filter((mutant) => !isHard(mutant));
  const losing = usual.filter(({ losesData }) => losesData);
  const hard = mutants.filter(isHard);
  return [
    ...share(`Found within ${DEFAULT_SECONDS} s`, usual),
    ...share("Found of those among them that lose data", losing),
    ...share(`Found of the hard ones, within ${Math.max(...hard.map(allowedSecondsOf))} s`, hard),
    `Outside of the simulator, and not counted above: ${bugs.length - mutants.length}.`,
  ];
}

/**
 * Returns `page` with the table of all `bugs` between its markers. A mutant without a result in `fresh` keeps its
 * result from the page. `machine` describes where the fresh results were measured.
 */
export function pageWith(page: string, bugs: readonly KnownBug[], fresh: Results, machine: string): string {
  const [begin, end] = [page.indexOf(BEGIN), page.indexOf(END)];
  if (begin < 0 || end < begin) throw new Error(`the page of results lacks the marks ${BEGIN} and ${END}`);
  const results = new Map([...resultsIn(page.slice(begin, end)), ...fresh]);
  const totals = totalsOf(bugs, results).map((total) => `- ${total}`);
  const rows = bugs.map((bug) => rowOf(bug, results.get(bug.id)));
  const lines = [BEGIN, "", `Last written on ${machine}.`, "", ...totals, "", ...HEAD, ...rows, "", ""];
  return page.slice(0, begin) + lines.join("\n") + page.slice(end);
}

function rowOf(bug: KnownBug, result: Result | undefined): string {
  const cells = isMutant(bug)
    ? [
        bug.fault,
        bug.losesData ? "yes" : "",
        result?.verdict,
        result?.world,
        result?.seconds?.toFixed(1),
        result?.oracle,
      ]
    : [bug.outside, "", "outside", "", "", ""];
  return `| ${[bug.id, ...cells].map((cell) => (cell ?? "").replaceAll("|", "\\|")).join(" | ")} |`;
}

function* resultsIn(table: string): Generator<[string, Result]> {
  for (const line of table.split("\n")) {
    if (HEAD.includes(line)) continue;
    const cells = line.split(/(?<!\\)\|/).map((cell) => cell.trim().replaceAll("\\|", "|"));
    const [, id, , , verdict, world, seconds, oracle] = cells;
    if (!id || !verdict || verdict === "outside") continue;
    yield [
      id,
      {
        verdict: verdict as Verdict,
        world: world || null,
        seconds: seconds ? Number(seconds) : null,
        oracle: oracle || null,
      },
    ];
  }
}
