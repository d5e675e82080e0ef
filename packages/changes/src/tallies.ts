/** Counts keys by their outcome, and keeps the first few of each for a report. */
import type { Version } from "./comparison.ts";

export interface Tally {
  count: number;
  readonly examples: Pick<Version, "key" | "modRevision">[];
}

const EXAMPLES = 10;

export class Tallies<Outcome extends string> extends Map<Outcome, Tally> {
  add(outcome: Outcome, { key, modRevision }: Pick<Version, "key" | "modRevision">): void {
    if (!this.has(outcome)) this.set(outcome, { count: 0, examples: [] });

    const tally = this.get(outcome)!;
    tally.count++;
    if (tally.count <= EXAMPLES) tally.examples.push({ key: new Uint8Array(key), modRevision });
  }

  count(outcome: Outcome): number {
    return this.get(outcome)?.count ?? 0;
  }

  /** The count of each outcome that has occurred. */
  get counts(): Record<string, number> {
    return Object.fromEntries([...this].map(([outcome, { count }]) => [outcome, count]));
  }
}
