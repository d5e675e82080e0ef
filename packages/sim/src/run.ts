/** The command line of the simulator; `npm run sim -- --help` shows it. */
import { appendFileSync } from "node:fs";
import { parseArgs } from "node:util";
import { PrngRegistry } from "./engine/prng.ts";
import { FAULT_PROFILES, type FaultProfile, runConfigOf } from "./engine/run-config.ts";
import {
  DEFAULT_SECONDS,
  formatRunSpec,
  lifecycleRunSpecOf,
  parseRunSpec,
  type RunSpec,
  runSpecOf,
} from "./engine/run-spec.ts";
import { Search } from "./search/search.ts";
import { shrink } from "./search/shrink.ts";
import { type Outcome, simulate } from "./simulation.ts";

const USAGE = `usage: npm run sim -- WORLD | --seeds FROM..TO | --search SECONDS

  WORLD               replays a world and tells its story: a seed such as 42, or what a failure has printed
    --shrink          first leaves out all steps that its failure does not need
  --seeds FROM..TO    simulates the world of each seed, every fourth once more with observers, and the life-cycle world of every second
    --seconds N       with so many seconds of faults (default ${DEFAULT_SECONDS})
    --counts          prints how often everything happened
  --search SECONDS    steers towards rare situations, until a promise is broken or the processor time is used up
    --from SEED       the seed of the search (default 1)
    --blind           tries new worlds only, without steering
  --theme THEME       only worlds of one theme: ${FAULT_PROFILES.join(", ")}
  --observers         only worlds with observers; a search has none without this
  --details           a story has every message between members
  --last LINES        a story has only its end
  --repeat-with TEXT  a story names this command as the one that repeats it (default: npm run sim --)
  --no-shrink         only names failing worlds; by default the first is shrunk, and its story told
  --keep              adds the first failing world to packages/sim/regression-seeds.txt, whose worlds the tests replay
  --json              prints one line for programs, with WORLD or --search

The exit code is 1 if a promise was broken.`;

const REGRESSION_SEEDS = new URL("../regression-seeds.txt", import.meta.url);
/** The CPU time limit for shrinking. */
const SHRINK_SECONDS = 30;
/** The trace of a shrunk run is limited to this many final lines. */
const TRACE_LINES = 150;
/** One in this many seeds of a range is also simulated with observers. */
const OBSERVED_EVERY = 4;
/** One in this many seeds also gets a life-cycle run. With --theme lifecycle every seed does. */
const LIFECYCLE_EVERY = 2;
/** The modes in which each option is allowed. In other modes it would have no effect. */
const ONLY_WITH: Readonly<Record<string, readonly string[]>> = {
  seconds: ["--seeds"],
  counts: ["--seeds"],
  from: ["--search"],
  blind: ["--search"],
  theme: ["--seeds", "--search"],
  observers: ["--seeds", "--search"],
  json: ["WORLD", "--search"],
};

const { values, positionals } = parseArguments();
const lastLines = values.last === undefined ? null : numberOf("--last", values.last);
if (values.help === true) console.log(USAGE);
else await run();

function run(): Promise<void> {
  const { seeds, search } = values;
  if (positionals.length + Number(seeds !== undefined) + Number(search !== undefined) !== 1) {
    usageError("give one of WORLD, --seeds and --search");
  }
  const mode = seeds !== undefined ? "--seeds" : search !== undefined ? "--search" : "WORLD";
  for (const [name, modes] of Object.entries(ONLY_WITH)) {
    if (name in values && !modes.includes(mode)) usageError(`--${name} goes only with ${modes.join(" or ")}`);
  }
  if (seeds !== undefined) return runSeeds(seeds);
  if (search !== undefined) return runSearch(numberOf("--search", search));
  return runOne(parseRunSpec(positionals[0]!) ?? usageError(`${positionals[0]} is neither a seed nor a world`));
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
  const total = { worlds: 0, failed: 0, events: 0, simulatedMs: 0, servedAfterMs: 0 };
  let first: Outcome | null = null;
  for (const spec of runSpecsOf(Number(from), Number(to), seconds)) {
    if (!profiles.includes(runConfigOf(new PrngRegistry(spec.seed), spec.isLifecycle).profile)) continue;
    const outcome = await simulate(spec);
    total.worlds++;
    total.events += outcome.events;
    total.simulatedMs += outcome.simulatedMs;
    total.servedAfterMs = Math.max(total.servedAfterMs, outcome.servedAfterMs ?? 0);
    for (const [name, count] of Object.entries(outcome.counts)) counts.set(name, (counts.get(name) ?? 0) + count);
    if (outcome.violation === null) continue;
    total.failed++;
    first ??= outcome;
    printFailure(outcome);
  }
  if (total.worlds === 0) usageError(`no seed in ${text} has the theme ${values.theme}`);
  if (values.counts === true)
    console.log(
      [...counts]
        .sort()
        .map(([name, count]) => `${name} ${count}`)
        .join(", "),
    );
  const used = cpuSeconds();
  console.log(
    `${total.worlds} worlds, ${total.failed} failed; ${total.events} events and ${(total.simulatedMs / 1000).toFixed(0)} simulated seconds in ${used.toFixed(1)} s of processor time, ` +
      `${(total.simulatedMs / 1000 / used).toFixed(0)} for each; the slowest cluster served ${(total.servedAfterMs / 1000).toFixed(1)} s after its last fault`,
  );
  if (first !== null) await followUp(first);
}

function* runSpecsOf(from: number, to: number, seconds: number): Generator<RunSpec> {
  const isOnlyObserved = values.observers === true;
  for (let seed = from; seed <= to; seed++) {
    if (!isOnlyObserved) yield runSpecOf(seed, seconds);
    if (isOnlyObserved || seed % OBSERVED_EVERY === 0) yield runSpecOf(seed, seconds, true);
    const hasLifecycle = values.theme === "lifecycle" || seed % LIFECYCLE_EVERY === 1;
    if (hasLifecycle && !isOnlyObserved) yield lifecycleRunSpecOf(seed, seconds);
  }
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
  console.log(
    `${runs} worlds in ${cpuSeconds().toFixed(1)} s of processor time reached ${search.situations} situations`,
  );
  if (outcome.violation === null) return console.log("every promise was kept");
  printFailure(outcome);
  await followUp(outcome);
}

async function followUp(failure: Outcome): Promise<void> {
  keepIfAsked(failure);
  if (values["no-shrink"] !== true) await shrinkAndPrint(failure);
}

/**
 * Appends the failing run to the regression seeds if --keep is set. The run is stored unshrunk, because step numbers
 * lose their meaning when the code changes.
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
      `every promise was kept, in ${outcome.events} events and ${(outcome.simulatedMs / 1000).toFixed(1)} simulated seconds`,
    );
    return;
  }
  if (outcome.violation.cause !== undefined) console.log(outcome.violation.cause);
  console.log(`\nrepeat it with: ${values["repeat-with"] ?? "npm run sim --"} ${formatRunSpec(spec)}`);
  process.exitCode = 1;
}

function printFailure({ spec, violation }: Outcome): void {
  console.log(`world ${formatRunSpec(spec)} FAILS ${violation?.message}`);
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
  if (values.theme === "lifecycle" && values.observers === true) usageError("life-cycle worlds have no observers");
  const profiles = FAULT_PROFILES.filter((profile) => profile === (values.theme ?? profile));
  return profiles.length > 0 ? profiles : usageError(`there is no theme ${values.theme}`);
}

function numberOf(name: string, text: string): number {
  return /^\d{1,9}$/.test(text) ? Number(text) : usageError(`${name} takes a whole number, not ${text}`);
}

function usageError(problem: string): never {
  console.error(`${problem}\n\n${USAGE}`);
  process.exit(2);
}
