/**
 * Tries one mutant and judges what came of it. Every mutant meets the same search, which is told only whether it needs observers or life-cycle worlds. A
 * violation counts only if the fault caused it: the patch has to be sound code, and the unpatched code has to keep every promise in
 * the same world.
 */
import type { Copy, Exit } from "./copy.ts";
import { type Mutant, StaleEditError } from "./mutant.ts";

/** A search starts, and ends its last world, within so much processor time beyond its own. After that it hangs. */
const GRACE_SECONDS = 15;
const CONTROL_SECONDS_MAX = 60;
const OUT_OF_MEMORY = /out of memory|allocation failed|bad_alloc/i;
const UNSOUND_PATCH = /\bReferenceError\b|\bis not defined\b|\bis not a function\b/;

export type Verdict = "found" | "not found" | "hangs" | "out of memory" | "broken mutant" | "CONTROL FAILS";

export interface Trial {
  readonly verdict: Verdict;
  /** The argument of `npm run sim` that replays the violation. */
  readonly world: string | null;
  readonly oracle: string | null;
  /** The search's processor time, if it ended by itself. */
  readonly seconds: number | null;
  readonly detail: string;
}

/** The line that the simulator prints with `--json`. */
interface Report {
  readonly world: string | null;
  readonly oracle: string | null;
  readonly detail: string;
  readonly seconds: number;
}

export interface Search {
  /** Seconds of processor time. */
  readonly seconds: number;
  /** The search's seed. */
  readonly from: number;
}

/** Searches the patched copy, and replays what was found in the unpatched one. */
export async function tryMutant(
  copy: Pick<Copy, "patched" | "simulate">,
  mutant: Mutant,
  search: Search,
): Promise<Trial> {
  const words = ["--search", String(search.seconds), "--from", String(search.from), "--json"];
  if (mutant.needsObservers) words.push("--observers");
  if (mutant.needsLifecycle) words.push("--theme", "lifecycle");
  let exit: Exit;
  try {
    exit = await copy.patched(mutant, () => copy.simulate(words, { secondsMax: search.seconds + GRACE_SECONDS }));
  } catch (error) {
    if (!(error instanceof StaleEditError)) throw error;
    return unreported("broken mutant", error.message);
  }
  const report = reportOf(exit);
  if (report === null) return judgeSilence(exit);
  const { world, oracle, seconds, detail } = report;
  const trial = { world, oracle, seconds, detail };
  if (world === null) return { ...trial, verdict: "not found" };
  if (UNSOUND_PATCH.test(detail)) return { ...trial, verdict: "broken mutant" };
  if (OUT_OF_MEMORY.test(detail)) return { ...trial, verdict: "out of memory" };

  const controlExit = await copy.simulate([world, "--json"], { secondsMax: CONTROL_SECONDS_MAX });
  const control = reportOf(controlExit);
  if (control?.oracle === null) return { ...trial, verdict: "found" };
  const how = control === null ? judgeSilence(controlExit).detail : `${control.oracle}: ${control.detail}`;
  return { ...trial, verdict: "CONTROL FAILS", detail: `THE UNPATCHED CODE FAILS in npm run sim -- ${world}: ${how}` };
}

function reportOf({ stdout, signal }: Exit): Report | null {
  const line = stdout.trimEnd().split("\n").at(-1)!;
  return signal === null && line.startsWith("{") ? JSON.parse(line) : null;
}

/** Judges a run that ended without its report. */
function judgeSilence({ code, signal, stderr }: Exit): Trial {
  if (signal === "SIGXCPU") return unreported("hangs", "the run did not end within its processor time");
  // Node ends with this code when a module waits for a promise that nothing can settle.
  if (code === 13) return unreported("hangs", "the run waits for something that never comes");
  if (OUT_OF_MEMORY.test(stderr)) return unreported("out of memory", "the run went beyond its memory");
  const error = /^\w*Error\b.*/m.exec(stderr)?.[0] ?? stderr.trim().split("\n")[0];
  return unreported("broken mutant", `the run ended with ${signal ?? `exit code ${code}`}: ${error}`);
}

function unreported(verdict: Verdict, detail: string): Trial {
  return { verdict, world: null, oracle: null, seconds: null, detail };
}
