/**
 * A run spec identifies one simulation run. It is written as one word, which `npm run sim` accepts and every failure
 * prints:
 *
 *   42                        seed 42, with 60 seconds of calls and faults
 *   o42                       the same run with observers
 *   c42                       the same run with continuous backup
 *   l42                       the life-cycle run of the same seed
 *   p42                       the PKI run of the same seed
 *   w42                       the witness run of the same seed
 *   b42                       the backup run of the same seed
 *   g42                       the gray run of the same seed
 *   42:8s                     seed 42, but all faults heal after 8 seconds
 *   42:8s/5120=7              the same until 5,120 ms, when all PRNGs are reseeded with seed 7
 *   42:8s@faults.2.5,c1.9-11  only steps 2 and 5 of `faults` and 9 to 11 of `c1` are executed, and none of any other actor
 */
import { EXTRA_PROFILES, type ExtraProfile } from "./run-config.ts";

export interface Branch {
  /** The simulated time at which the PRNGs are reseeded, in whole milliseconds. */
  readonly atMs: number;
  readonly seed: number;
}

/** For each actor, the numbers of its steps (the actions that it initiates), in ascending order. */
export type StepNumbers = ReadonlyMap<string, readonly number[]>;

export interface RunSpec {
  readonly seed: number;
  readonly hasObservers: boolean;
  readonly hasIncrements?: true;
  /** The run's fault profile, or null if the seed chooses it. `hasObservers` is false unless this is null. */
  readonly profile: ExtraProfile | null;
  /** The duration of the fault phase, after which all faults heal. */
  readonly seconds: number;
  /** The points at which the PRNGs are reseeded, in time order. */
  readonly branches: readonly Branch[];
  /** The actor steps (client calls, faults and operator actions) to execute, or null to execute all of them. */
  readonly only: StepNumbers | null;
}

export const DEFAULT_SECONDS = 60;
const SECONDS_MAX = 86_400;
const STEP_MAX = 10_000_000;
const RUN_SPEC = /^([oclpwbg]?)(\d+)(?::(\d+(?:\.\d+)?)s)?((?:\/\d+=\d+)*)(?:@(.*))?$/;
const STEPS = /^([a-zA-Z][a-zA-Z\d]*)((?:\.\d+(?:-\d+)?)+)$/;

/** The letter before the seed. */
export type RunKind = "" | "o" | "c" | "l" | "p" | "w" | "b" | "g";

export function runSpecOf(seed: number, seconds: number = DEFAULT_SECONDS, kind: RunKind = ""): RunSpec {
  const profile = EXTRA_PROFILES.find((each) => each[0] === kind) ?? null;
  return {
    seed,
    hasObservers: kind === "o",
    ...(kind === "c" && { hasIncrements: true }),
    profile,
    seconds,
    branches: [],
    only: null,
  };
}

/** The kinds of run that the seeds of a range get, by the seed's remainder modulo 4. */
const KINDS: readonly (readonly RunKind[])[] = [
  ["", "o"],
  ["", "l", "w"],
  ["", "p", "b"],
  ["c", "l"],
];

/** Returns the runs of a range of seeds: a mix of all kinds but gray runs, or one run of the kind `only` for each seed. */
export function* runSpecsOfSeeds(from: number, to: number, seconds: number, only?: RunKind): Generator<RunSpec> {
  for (let seed = from; seed <= to; seed++)
    for (const kind of only === undefined ? KINDS[seed % KINDS.length]! : [only]) yield runSpecOf(seed, seconds, kind);
}

/** Parses a run spec. Returns null if the text is invalid. */
export function parseRunSpec(text: string): RunSpec | null {
  const [, mark, seed, seconds = DEFAULT_SECONDS, branchesText = "", onlyText] = RUN_SPEC.exec(text) ?? [];
  if (seed === undefined || Number(seed) >= 2 ** 32 || Number(seconds) > SECONDS_MAX) return null;
  const branches = [...branchesText.matchAll(/(\d+)=(\d+)/g)]
    .map(([, atMs, each]) => ({ atMs: Number(atMs), seed: Number(each) }))
    .sort((a, b) => a.atMs - b.atMs);
  const only = onlyText === undefined ? null : parseSteps(onlyText);
  if (onlyText !== undefined && only === null) return null;
  return { ...runSpecOf(Number(seed), Number(seconds), mark as RunKind), branches, only };
}

export function formatRunSpec({
  seed,
  hasObservers,
  hasIncrements,
  profile,
  seconds,
  branches,
  only,
}: RunSpec): string {
  const name = `${hasObservers ? "o" : hasIncrements ? "c" : (profile?.[0] ?? "")}${seed}`;
  const length = seconds === DEFAULT_SECONDS ? "" : `:${seconds}s`;
  const turns = branches.map((each) => `/${each.atMs}=${each.seed}`).join("");
  if (only === null) return `${name}${length}${turns}`;
  const steps = [...only].map(([actor, numbers]) => [actor, ...rangesOf(numbers)].join("."));
  return `${name}${length}${turns}@${steps.join(",")}`;
}

function parseSteps(text: string): StepNumbers | null {
  const only = new Map<string, number[]>();
  for (const part of text === "" ? [] : text.split(",")) {
    const [, actor, ranges] = STEPS.exec(part) ?? [];
    if (actor === undefined || ranges === undefined) return null;
    const numbers = new Set(only.get(actor));
    for (const [, first, last = first] of ranges.matchAll(/(\d+)(?:-(\d+))?/g)) {
      if (Number(last) > STEP_MAX) return null;
      for (let number = Number(first); number <= Number(last); number++) numbers.add(number);
    }
    only.set(
      actor,
      [...numbers].sort((a, b) => a - b),
    );
  }
  return only;
}

/** Collapses consecutive numbers into ranges: 1, 2, 3, 7 becomes "1-3", "7". */
function rangesOf(numbers: readonly number[]): string[] {
  const ranges: string[] = [];
  for (let start = 0, end = 0; start < numbers.length; start = ++end) {
    while (numbers[end + 1] === numbers[end]! + 1) end++;
    ranges.push(end === start ? `${numbers[start]}` : `${numbers[start]}-${numbers[end]}`);
  }
  return ranges;
}
