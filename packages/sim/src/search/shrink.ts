/**
 * Minimizes a failing simulation run until its trace is short enough to read. It removes actions (client calls, faults
 * and operator actions) for as long as the same rule is still violated. It first tries all actions of one client or
 * fault injector, then halves, quarters and finally single actions. Each attempt is a full run.
 */

import type { RunSpec } from "../engine/run-spec.ts";
import type { Step } from "../engine/simulation-run.ts";
import type { Violation } from "../oracles/verdict.ts";
import { type Outcome, simulate } from "../simulation.ts";

/**
 * Returns the outcome of the smallest failing run found. Removing any single step (actor action) from that run makes
 * the failure disappear, unless shrinking ran out of time. `hasTime` is called before each attempt, and ends the
 * shrinking by returning false.
 */
export async function shrink(failure: Outcome, hasTime: () => boolean): Promise<Outcome> {
  const symptom = symptomOf(failure.violation);
  let best = failure;
  const attempt = async (spec: RunSpec): Promise<boolean> => {
    if (!hasTime()) return false;
    const outcome = await simulate(spec);
    if (symptomOf(outcome.violation) !== symptom) return false;
    best = outcome;
    return true;
  };
  const attemptWith = (steps: readonly Step[]): Promise<boolean> => attempt(withOnly(best, steps));

  for (let before = Number.POSITIVE_INFINITY; best.steps.length < before;) {
    before = best.steps.length;
    for (const share of [0.125, 0.25, 0.5, 0.75, 0.9]) {
      const seconds = Math.floor(Math.min(best.spec.seconds, best.simulatedMs / 1000) * share * 10) / 10;
      if (seconds < best.spec.seconds && (await attempt({ ...best.spec, seconds }))) break;
    }
    for (const branch of best.spec.branches) {
      await attempt({ ...best.spec, branches: best.spec.branches.filter((each) => each !== branch) });
    }
    for (const actor of new Set(best.steps.map((step) => step.actor))) {
      await attemptWith(best.steps.filter((step) => step.actor !== actor));
    }
    for (let size = Math.ceil(best.steps.length / 2); size > 0; size = size === 1 ? 0 : Math.ceil(size / 2)) {
      // Remove the run's late steps (actor actions) first, because removing a late step cannot change anything that
      // happened earlier.
      for (let end = best.steps.length; end > 0; end = Math.min(end - size, best.steps.length)) {
        await attemptWith(best.steps.filter((_step, at) => at < end - size || at >= end));
      }
    }
  }
  return best.spec.only === null ? best : { ...best, spec: withOnly(best, best.steps) };
}

/**
 * Returns the specification for replaying this simulation run with only these actions (`steps`), ending shortly after
 * the violation.
 */
function withOnly({ spec, simulatedMs }: Outcome, steps: readonly Step[]): RunSpec {
  const only = new Map<string, number[]>();
  for (const { actor, number } of steps) only.set(actor, [...(only.get(actor) ?? []), number]);
  return { ...spec, seconds: Math.min(spec.seconds, Math.floor(simulatedMs / 1000) + 1), only };
}

/**
 * Returns a string that is equal for equivalent violations: the rule, plus the underlying error without its numbers.
 */
function symptomOf(violation: Violation | null): string {
  return violation === null ? "" : `${violation.rule} ${String(violation.cause).replace(/\d+/g, "")}`;
}
