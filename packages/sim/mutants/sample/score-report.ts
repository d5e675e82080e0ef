/** Formats the results of a sample as terminal lines and as a section of SAMPLES.md. */
import type { CheckResult } from "./check-process.ts";
import { isTest, type MutationOutcome, secondsOf } from "./mutation-runner.ts";
import type { SampleOptions, Site } from "./mutation-sites.ts";

export interface Result {
  /** The site's index among all sites. */
  readonly index: number;
  readonly site: Site;
  readonly simulator: MutationOutcome;
  readonly tests: MutationOutcome;
}

const CODE_CHARACTERS_MAX = 70;

export function lineOf({ site, simulator, tests }: Result): string {
  const describe = ({ verdict, by, seconds }: MutationOutcome): string =>
    `${verdict}, ${seconds.toFixed(1)} s ${by}`.trim();
  return `${site.file}:${site.line} ${site.kind}: ${codeOf(site)}\n    simulator: ${describe(simulator)}\n    unit tests: ${describe(tests)}`;
}

/** Returns Markdown: the scores, their cost, and the mutations that neither the simulator nor the unit tests found. */
export function scoresOf(results: readonly Result[], siteCount: number, baseline: readonly CheckResult[]): string {
  const isFound = ({ simulator, tests }: Result): boolean => simulator.verdict === "found" || tests.verdict === "found";
  const row = (name: string, some: readonly Result[]): string => {
    const found = (by: "simulator" | "tests"): number => some.filter((each) => each[by].verdict === "found").length;
    return `| ${name} | ${some.length} | ${found("simulator")} | ${found("tests")} | ${some.filter(isFound).length} |`;
  };
  const summary = (name: string, checks: readonly CheckResult[], outcomes: readonly MutationOutcome[]): string => {
    const count = (verdict: string): number => outcomes.filter((each) => each.verdict === verdict).length;
    const reached = new Set(checks.flatMap((each) => Object.keys(each.reached))).size;
    const failing = checks.filter(({ failure }) => failure !== null).length;
    return (
      `- ${checks.length} ${name} reach ${reached} of all ${siteCount} sites, and ${failing} fail without a mutation. ` +
      `Missed: ${count("not reached")} not reached, ${count("survives")} reached, ${count("hangs")} hanging. ` +
      `CPU time: ${secondsOf(checks).toFixed(0)} s for the baseline, ${secondsOf(outcomes).toFixed(0)} s for the mutations.`
    );
  };
  const byPackage = [...Map.groupBy(results, ({ site }) => site.file.split("/")[0]!)].sort(([a], [b]) =>
    a.localeCompare(b),
  );
  const missed = results.filter((each) => !isFound(each)).sort((a, b) => a.index - b.index);
  return [
    "| package | mutations | found by the simulator | by the unit tests | by either |",
    "| --- | ---: | ---: | ---: | ---: |",
    ...byPackage.map(([name, some]) => row(name, some)),
    row("**all**", results),
    "",
    summary(
      "simulation runs",
      baseline.filter(({ name }) => !isTest(name)),
      results.map(({ simulator }) => simulator),
    ),
    summary(
      "test files",
      baseline.filter(({ name }) => isTest(name)),
      results.map(({ tests }) => tests),
    ),
    "",
    "| found by neither | mutation | simulator | unit tests |",
    "| --- | --- | --- | --- |",
    ...missed.map(({ site, simulator, tests }) => {
      const code = codeOf(site).replaceAll("|", "\\|").replaceAll("`", "'");
      return `| ${site.file.replace(/\.ts$/, "").replace("/src/", " ")} | ${site.kind}: \`${code}\` | ${simulator.verdict} | ${tests.verdict} |`;
    }),
  ].join("\n");
}

/** Replaces this sample's section of the page, up to the next heading, or appends the section. */
export function pageWith(page: string, { seed, paths }: SampleOptions, scores: string): string {
  const heading = `## Sample ${seed}${paths.length > 0 ? ` of ${paths.join(", ")}` : ""}\n`;
  const sections = page.trimEnd().split(/\n\n(?=#)/);
  const at = sections.findIndex((section) => section.startsWith(heading));
  sections[at < 0 ? sections.length : at] = `${heading}\n${scores}`;
  return `${sections.join("\n\n")}\n`;
}

function codeOf({ text }: Site): string {
  const code = text.replace(/\s+/g, " ");
  return code.length > CODE_CHARACTERS_MAX ? `${code.slice(0, CODE_CHARACTERS_MAX)}…` : code;
}
