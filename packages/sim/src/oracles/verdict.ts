/**
 * The names of the simulator's oracles (checkers of guarantees), and the object in which they record violations.
 * docs/internals/simulation.md describes what each oracle guarantees.
 */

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
  "limits",
  "membership",
  "versions",
  "one-cluster",
  "no-split-brain",
  "no-silent-loss",
  "advice",
  "right-backup",
  "observers",
  "revocation",
  "ca-rotation",
  "bounds",
  "no-failure",
  "stable-leader",
  "liveness",
  "failover",
  "no-harm",
  "honest-status",
] as const;
export type Oracle = (typeof ORACLES)[number];

/** A violated guarantee. The message names the oracle, its rule, and the observation that contradicts the rule. */
export class Violation extends Error {
  readonly kind = "Violation";
  readonly oracle: Oracle;
  /**
   * A constant sentence that states the violated rule. When a failing run is shrunk, two violations of the same rule
   * count as the same failure.
   */
  readonly rule: string;

  constructor(oracle: Oracle, rule: string, detail: string, options?: ErrorOptions) {
    super(`${oracle}: ${rule}: ${detail}`, options);
    this.name = "Violation";
    this.oracle = oracle;
    this.rule = rule;
  }
}

/**
 * Records the first violated guarantee of a simulation run. Throwing a Violation is not enough, because the code under
 * test may catch the exception.
 */
export class Verdict {
  violation: Violation | null = null;

  /** Creates and records a violation, which the caller throws. */
  violate(oracle: Oracle, rule: string, detail: string, options?: ErrorOptions): Violation {
    const violation = new Violation(oracle, rule, detail, options);
    this.violation ??= violation;
    return violation;
  }
}
