/** Counts keys by their outcome, and keeps the first few of each for a report. */
import type { Row } from "../history/external-sort.ts";

export interface Tally {
  count: number;
  readonly examples: Pick<Row, "key" | "modRevision">[];
}

const EXAMPLES = 10;

export class Tallies<Outcome extends string> extends Map<Outcome, Tally> {
  add(outcome: Outcome, { key, modRevision }: Pick<Row, "key" | "modRevision">): void {
    if (!this.has(outcome)) this.set(outcome, { count: 0, examples: [] });

    const tally = this.get(outcome)!;
    tally.count++;
    if (tally.count <= EXAMPLES) tally.examples.push({ key: Buffer.from(key), modRevision });
  }

  count(outcome: Outcome): number {
    return this.get(outcome)?.count ?? 0;
  }

  /** The count of each outcome that has occurred. */
  get counts(): Record<string, number> {
    return Object.fromEntries([...this].map(([outcome, { count }]) => [outcome, count]));
  }
}
