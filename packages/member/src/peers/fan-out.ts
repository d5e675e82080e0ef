/** Asks many members at once, and sorts what comes back into answers and problems. */
import type { Unreachable } from "./peer-requests.ts";

/** Both are in the order in which the members were given. */
export interface FanOutResult<Asked, Answer> {
  /** By member; only those that have answered. */
  readonly answers: ReadonlyMap<Asked, Answer>;
  /** Why members were unreachable, for people. */
  readonly problems: readonly string[];
}

/**
 * Resolves when each of `members`, which may also be URLs, has answered or failed to. `ask` limits its own time, and resolves with null
 * for a member that has no answer and no problem to tell. If `ask` rejects, so does this.
 */
export async function fanOut<Asked, Outcome>(
  members: Iterable<Asked>,
  ask: (member: Asked) => Promise<Outcome>,
): Promise<FanOutResult<Asked, Exclude<Outcome, Unreachable | null>>> {
  const asked = [...members];
  const outcomes = await Promise.all(asked.map((member) => ask(member)));
  const answers = new Map<Asked, Exclude<Outcome, Unreachable | null>>();
  const problems: string[] = [];
  for (const [at, outcome] of outcomes.entries()) {
    if ((outcome as Partial<Unreachable> | null)?.kind === "unreachable")
      problems.push((outcome as Unreachable).message);
    else if (outcome !== null) answers.set(asked[at]!, outcome as Exclude<Outcome, Unreachable | null>);
  }
  return { answers, problems };
}
