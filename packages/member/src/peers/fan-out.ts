/** Sends a request to many members concurrently, and separates the responses from the failures. */
import type { Unreachable } from "./peer-requests.ts";

/** Responses and failures, both in the order in which the members were passed. */
export interface FanOutResult<Asked, Answer> {
  /** The responses by member, for those that responded. */
  readonly answers: ReadonlyMap<Asked, Answer>;
  /** Human-readable reasons why members were unreachable. */
  readonly problems: readonly string[];
}

/**
 * Calls `ask` for each of `members`, which may also be URLs, and resolves when every call has settled. `ask` must apply
 * its own timeout. It resolves with null to leave a member out of both the responses and the failures. If `ask`
 * rejects, so does this function.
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
