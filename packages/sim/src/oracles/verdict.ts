/** The names of the oracles, and the verdict in which they report. docs/concepts/how-it-is-tested.md says what each of them promises. */

export const ORACLES = [
  "election-safety",
  "log-matching",
  "leader-completeness",
  "state-machine-safety",
  "durable-before-said",
  "nothing-lost",
  "equal-state",
  "strict-serializability",
  "watches",
  "no-lease-early",
  "no-lease-late",
  "one-holder",
  "permissions",
  "membership",
  "versions",
  "one-cluster",
  "no-split-brain",
  "no-silent-loss",
  "observers",
  "bounds",
  "no-failure",
  "stable-leader",
  "liveness",
] as const;
export type Oracle = (typeof ORACLES)[number];

/** An oracle has seen a promise broken. The message names the oracle, its rule, and what contradicts the rule. */
export class Violation extends Error {
  readonly kind = "Violation";
  readonly oracle: Oracle;
  /** A constant sentence. Two violations with the same rule count as the same when a world is shrunk. */
  readonly rule: string;

  constructor(oracle: Oracle, rule: string, detail: string, options?: ErrorOptions) {
    super(`${oracle}: ${rule}: ${detail}`, options);
    this.name = "Violation";
    this.oracle = oracle;
    this.rule = rule;
  }
}

/** Keeps the first violation, because the code under test may catch what is thrown through it. */
export class Verdict {
  violation: Violation | null = null;

  /** Makes a violation, which the caller throws. */
  violate(oracle: Oracle, rule: string, detail: string, options?: ErrorOptions): Violation {
    const violation = new Violation(oracle, rule, detail, options);
    this.violation ??= violation;
    return violation;
  }
}
