/**
 * Runs the search against one mutant and returns a verdict. Every mutant gets the same search, which knows only whether
 * to use observers, life-cycle runs, PKI, witness, backup or gray runs. A violation counts only if the injected bug caused it:
 * the patch must be valid code, and the unpatched code must pass the same run.
 */

import { type Mutant, StaleEditError } from "./mutant.ts";
import type { Exit, WorkspaceCopy } from "./workspace-copy.ts";

/**
 * The extra CPU time, in seconds, for a search to start up and finish its last run. A search that exceeds it counts as
 * hanging.
 */
const GRACE_SECONDS = 15;
const RUN_SECONDS_MAX = 60;
const OUT_OF_MEMORY = /out of memory|allocation failed|bad_alloc/i;
const INVALID_PATCH = /\bReferenceError\b|\bis not defined\b|\bis not a function\b/;

export type Verdict = "found" | "not found" | "hangs" | "out of memory" | "broken mutant" | "CONTROL FAILS";

export interface SearchResult {
  readonly verdict: Verdict;
  /** The run spec that replays the violation with `npm run sim`. */
  readonly spec: string | null;
  readonly oracle: string | null;
  /** The search's CPU time in seconds, or null if the search did not finish normally. */
  readonly seconds: number | null;
  readonly detail: string;
}

/** The line that the simulator prints with `--json`. `world` is the run spec of the failing run. */
interface Report {
  readonly world: string | null;
  readonly oracle: string | null;
  readonly detail: string;
  readonly seconds: number;
}

export interface Search {
  /** The CPU time limit, in seconds. */
  readonly seconds: number;
  /** The search's seed. */
  readonly from: number;
  /** The only fault profile to search. By default all get the same share, unless the mutant needs one. */
  readonly theme?: string | undefined;
}

type Copy = Pick<WorkspaceCopy, "patched" | "simulate">;

/** Searches the patched copy, then replays any failing run on the unpatched code as a control. */
export async function searchForMutant(copy: Copy, mutant: Mutant, search: Search): Promise<SearchResult> {
  const args = ["--search", String(search.seconds), "--from", String(search.from), "--json"];
  if (mutant.needsObservers) args.push("--observers");
  if (mutant.needsLifecycle) args.push("--theme", "lifecycle");
  if (mutant.needsPki) args.push("--theme", "pki");
  if (mutant.needsWitness) args.push("--theme", "witness");
  if (mutant.needsBackups) args.push("--theme", "backups");
  if (mutant.needsGray) args.push("--theme", "gray");
  if (search.theme !== undefined) args.push("--theme", search.theme);
  return judge(copy, mutant, args, search.seconds + GRACE_SECONDS);
}

/** Like {@link searchForMutant}, but tries only this run. */
export function replayMutant(copy: Copy, mutant: Mutant, spec: string): Promise<SearchResult> {
  return judge(copy, mutant, [spec, "--json"], RUN_SECONDS_MAX);
}

async function judge(copy: Copy, mutant: Mutant, args: readonly string[], secondsMax: number): Promise<SearchResult> {
  let exit: Exit;
  try {
    exit = await copy.patched(mutant, () => copy.simulate(args, { secondsMax }));
  } catch (error) {
    if (!(error instanceof StaleEditError)) throw error;
    return unreported("broken mutant", error.message);
  }
  const report = reportOf(exit);
  if (report === null) return resultWithoutReport(exit);
  const { world: spec, oracle, seconds, detail } = report;
  const result = { spec, oracle, seconds, detail };
  if (spec === null) return { ...result, verdict: "not found" };
  if (INVALID_PATCH.test(detail)) return { ...result, verdict: "broken mutant" };
  if (OUT_OF_MEMORY.test(detail)) return { ...result, verdict: "out of memory" };

  const controlExit = await copy.simulate([spec, "--json"], { secondsMax: RUN_SECONDS_MAX });
  const control = reportOf(controlExit);
  if (control?.oracle === null) return { ...result, verdict: "found" };
  const how = control === null ? resultWithoutReport(controlExit).detail : `${control.oracle}: ${control.detail}`;
  return { ...result, verdict: "CONTROL FAILS", detail: `THE UNPATCHED CODE FAILS in npm run sim -- ${spec}: ${how}` };
}

function reportOf({ stdout, signal }: Exit): Report | null {
  const line = stdout.trimEnd().split("\n").at(-1)!;
  return signal === null && line.startsWith("{") ? JSON.parse(line) : null;
}

/** Returns the verdict for a process that exited without printing its report. */
function resultWithoutReport({ code, signal, stderr }: Exit): SearchResult {
  if (signal === "SIGXCPU") return unreported("hangs", "the process exceeded its CPU time limit");
  // Node exits with this code when a top-level await can never settle.
  if (code === 13) return unreported("hangs", "the process awaits a promise that never settles");
  if (OUT_OF_MEMORY.test(stderr)) return unreported("out of memory", "the process exceeded its memory limit");
  const error = /^\w*Error\b.*/m.exec(stderr)?.[0] ?? stderr.trim().split("\n")[0];
  return unreported("broken mutant", `the process exited with ${signal ?? `exit code ${code}`}: ${error}`);
}

function unreported(verdict: Verdict, detail: string): SearchResult {
  return { verdict, spec: null, oracle: null, seconds: null, detail };
}
