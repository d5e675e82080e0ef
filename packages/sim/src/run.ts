/** The command line of the simulator; `npm run sim -- --help` shows it. */
import { appendFileSync } from "node:fs";
import { parseArgs } from "node:util";
import { describePairs } from "./engine/features.ts";
import { PrngRegistry } from "./engine/prng.ts";
import {
  DEFAULT_PROFILES,
  EXTRA_PROFILES,
  FAULT_PROFILES,
  type FaultProfile,
  runConfigOf,
} from "./engine/run-config.ts";
import {
  DEFAULT_SECONDS,
  formatRunSpec,
  parseRunSpec,
  type RunKind,
  type RunSpec,
  runSpecsOfSeeds,
} from "./engine/run-spec.ts";
import { Search } from "./search/search.ts";
import { shrink } from "./search/shrink.ts";
import { type Outcome, simulate } from "./simulation.ts";

const USAGE = `usage: npm run sim -- SPEC | --seeds FROM..TO | --search SECONDS

  SPEC                replays one run and prints its trace; SPEC is a seed such as 42, or the run spec that a failure printed
    --shrink          first removes all steps that the failure does not need
  --seeds FROM..TO    runs each seed, every fourth again with observers, every second as a life-cycle run, and every fourth as a PKI run, a witness run and a backup run
    --seconds N       the simulated seconds of faults in each run (default ${DEFAULT_SECONDS})
    --counts          prints the event counters, and how many life-cycle runs had each pair of features
  --search SECONDS    runs a coverage-guided search, until a guarantee is violated or this much CPU time is used
    --from SEED       the seed of the search (default 1)
    --blind           tries only new seeds, without coverage guidance
  --theme PROFILE     only runs with this fault profile: ${FAULT_PROFILES.join(", ")}
  --observers         only runs with observers; without this flag a search has no observers
  --details           includes every message between members in the trace
  --last LINES        prints only the last lines of the trace
  --repeat-with TEXT  the replay command to print after a failure (default: npm run sim --)
  --no-shrink         only lists the failing runs; by default the first is shrunk and its trace is printed
  --keep              adds the first failing run to packages/sim/regression-seeds.txt, which the tests replay
  --json              prints the result as one line of JSON, with SPEC or --search

The exit code is 1 if a guarantee was violated.`;

const REGRESSION_SEEDS = new URL("../regression-seeds.txt", import.meta.url);
/** The CPU time limit for shrinking a failing run to a minimal reproduction. */
const SHRINK_SECONDS = 30;
/** The trace of a shrunk run is limited to this many final lines. */
const TRACE_LINES = 150;
/** For each command-line option, the modes in which the option is allowed. In other modes it would have no effect. */
const ONLY_WITH: Readonly<Record<string, readonly string[]>> = {
  seconds: ["--seeds"],
  counts: ["--seeds"],
  from: ["--search"],
  blind: ["--search"],
  theme: ["--seeds", "--search"],
  observers: ["--seeds", "--search"],
  json: ["SPEC", "--search"],
};

const { values, positionals } = parseArguments();
const lastLines = values.last === undefined ? null : numberOf("--last", values.last);
if (values.help === true) console.log(USAGE);
else await run();

function run(): Promise<void> {
  const { seeds, search } = values;
  if (positionals.length + Number(seeds !== undefined) + Number(search !== undefined) !== 1) {
    usageError("give one of SPEC, --seeds and --search");
  }
  const mode = seeds !== undefined ? "--seeds" : search !== undefined ? "--search" : "SPEC";
  for (const [name, modes] of Object.entries(ONLY_WITH)) {
    if (name in values && !modes.includes(mode)) usageError(`--${name} is allowed only with ${modes.join(" or ")}`);
  }
  if (seeds !== undefined) return runSeeds(seeds);
  if (search !== undefined) return runSearch(numberOf("--search", search));
  return runOne(parseRunSpec(positionals[0]!) ?? usageError(`${positionals[0]} is neither a seed nor a run spec`));
}

async function runOne(spec: RunSpec): Promise<void> {
  if (values.json === true) return printJson(await simulate(spec), 1);
  const outcome = values.shrink === true || values.keep === true ? await simulate(spec) : null;
  if (outcome === null || outcome.violation === null) return printTrace(spec, lastLines);
  keepIfAsked(outcome);
  await (values.shrink === true ? shrinkAndPrint(outcome) : printTrace(spec, lastLines));
}

async function runSeeds(text: string): Promise<void> {
  const [, from, to] = /^(\d{1,9})\.\.(\d{1,9})$/.exec(text) ?? [];
  if (from === undefined || Number(from) > Number(to)) usageError(`--seeds takes FROM..TO, not ${text}`);
  const seconds = numberOf("--seconds", values.seconds ?? `${DEFAULT_SECONDS}`);
  const profiles = chosenProfiles();
  const counts = new Map<string, number>();
  const total = { runs: 0, failed: 0, events: 0, simulatedMs: 0, servedAfterMs: 0 };
  const lifecycleCounts: Outcome["counts"][] = [];
  let first: Outcome | null = null;
  const kind = values.observers ? "o" : EXTRA_PROFILES.find((each) => each === values.theme)?.[0];
  for (const spec of runSpecsOfSeeds(Number(from), Number(to), seconds, kind as RunKind | undefined)) {
    if (!profiles.includes(runConfigOf(new PrngRegistry(spec.seed), spec.profile).profile)) continue;
    const outcome = await simulate(spec);
    total.runs++;
    if (spec.profile === "lifecycle") lifecycleCounts.push(outcome.counts);
    total.events += outcome.events;
    total.simulatedMs += outcome.simulatedMs;
    total.servedAfterMs = Math.max(total.servedAfterMs, outcome.servedAfterMs ?? 0);
    for (const [name, count] of Object.entries(outcome.counts)) counts.set(name, (counts.get(name) ?? 0) + count);
    if (outcome.violation === null) continue;
    total.failed++;
    first ??= outcome;
    printFailure(outcome);
  }
  if (total.runs === 0) usageError(`no seed in ${text} has the fault profile ${values.theme}`);
  if (values.counts === true) {
    console.log(
      [...counts]
        .sort()
        .map((each) => each.join(" "))
        .join(", "),
    );
    if (lifecycleCounts.length > 0) console.log(describePairs(lifecycleCounts));
  }
  const used = cpuSeconds();
  console.log(
    `${total.runs} runs, ${total.failed} failed; ${total.events} events and ${(total.simulatedMs / 1000).toFixed(0)} simulated seconds in ${used.toFixed(1)} s of CPU time, ` +
      `${(total.simulatedMs / 1000 / used).toFixed(0)} per CPU second; the slowest cluster served ${(total.servedAfterMs / 1000).toFixed(1)} s after its last fault`,
  );
  if (first !== null) await followUp(first);
}

async function runSearch(seconds: number): Promise<void> {
  const search = new Search(
    numberOf("--from", values.from ?? "1"),
    values.blind !== true,
    chosenProfiles(),
    values.observers,
  );
  let outcome = await search.next();
  let runs = 1;
  for (; outcome.violation === null && cpuSeconds() < seconds; runs++) outcome = await search.next();
  if (values.json === true) return printJson(outcome, runs);
  console.log(`${runs} runs in ${cpuSeconds().toFixed(1)} s of CPU time reached ${search.situations} situations`);
  if (outcome.violation === null) return console.log("no guarantee was violated");
  printFailure(outcome);
  await followUp(outcome);
}

async function followUp(failure: Outcome): Promise<void> {
  keepIfAsked(failure);
  if (values["no-shrink"] !== true) await shrinkAndPrint(failure);
}

/**
 * Appends the failing simulation run to the list of regression seeds if --keep is set. The full run is stored, not the
 * minimized one. A minimized run refers to actions by number, and those numbers change when the code changes.
 */
function keepIfAsked({ spec, violation }: Outcome): void {
  if (values.keep !== true) return;
  const line = `${formatRunSpec(spec)}  ${violation?.rule}`;
  appendFileSync(REGRESSION_SEEDS, `${line}\n`);
  console.log(`added to packages/sim/regression-seeds.txt: ${line}`);
}

async function shrinkAndPrint(failure: Outcome): Promise<void> {
  const untilSeconds = cpuSeconds() + SHRINK_SECONDS;
  const small = await shrink(failure, () => cpuSeconds() < untilSeconds);
  console.log(`\nshrunk from ${failure.steps.length} steps to ${small.steps.length}\n`);
  await printTrace(small.spec, lastLines ?? TRACE_LINES);
}

/** Replays a run and prints its trace: the configuration, followed by all lines or the last `lineCount` lines. */
async function printTrace(spec: RunSpec, lineCount: number | null): Promise<void> {
  const lines: string[] = [];
  const outcome = await simulate(spec, { wantsDetails: values.details === true, write: (line) => lines.push(line) });
  const [config, ...trace] = lines;
  const leftOut = Math.max(0, trace.length - (lineCount ?? trace.length));
  console.log([config, leftOut > 0 ? `… ${leftOut} lines …` : "", ...trace.slice(leftOut)].join("\n"));
  if (outcome.violation === null) {
    console.log(
      `no guarantee was violated, in ${outcome.events} events and ${(outcome.simulatedMs / 1000).toFixed(1)} simulated seconds`,
    );
    return;
  }
  if (outcome.violation.cause !== undefined) console.log(outcome.violation.cause);
  console.log(`\nrepeat it with: ${values["repeat-with"] ?? "npm run sim --"} ${formatRunSpec(spec)}`);
  process.exitCode = 1;
}

function printFailure({ spec, violation }: Outcome): void {
  console.log(`run ${formatRunSpec(spec)} FAILS ${violation?.message}`);
  process.exitCode = 1;
}

function printJson({ spec, violation }: Outcome, runs: number): void {
  const failedSpec = violation === null ? null : formatRunSpec(spec);
  const detail = violation?.message.slice(violation.oracle.length + 2) ?? "";
  console.log(
    JSON.stringify({ world: failedSpec, oracle: violation?.oracle ?? null, detail, seconds: cpuSeconds(), runs }),
  );
  if (violation !== null) process.exitCode = 1;
}

/** Returns the CPU time that all threads of this process have used since it started. */
function cpuSeconds(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1e6;
}

function parseArguments() {
  const text = { type: "string" } as const;
  const flag = { type: "boolean" } as const;
  const texts = { last: text, seeds: text, seconds: text, theme: text, search: text, from: text, "repeat-with": text };
  const flags = {
    details: flag,
    shrink: flag,
    "no-shrink": flag,
    counts: flag,
    blind: flag,
    observers: flag,
    keep: flag,
    json: flag,
    help: { ...flag, short: "h" },
  };
  try {
    return parseArgs({ allowPositionals: true, options: { ...texts, ...flags } });
  } catch (error) {
    return usageError((error as Error).message);
  }
}

function chosenProfiles(): readonly FaultProfile[] {
  if (values.observers && EXTRA_PROFILES.some((each) => each === values.theme))
    usageError(`--observers is not allowed with --theme ${values.theme}`);
  if (values.theme === undefined) return DEFAULT_PROFILES;

  const profiles = FAULT_PROFILES.filter((profile) => profile === values.theme);
  return profiles.length > 0 ? profiles : usageError(`there is no fault profile ${values.theme}`);
}

function numberOf(name: string, text: string): number {
  return /^\d{1,9}$/.test(text) ? Number(text) : usageError(`${name} takes a whole number, not ${text}`);
}

function usageError(problem: string): never {
  console.error(`${problem}\n\n${USAGE}`);
  process.exit(2);
}
