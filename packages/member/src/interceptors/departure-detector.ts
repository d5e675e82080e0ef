/**
 * Finds out whether the Go client at the other end of one connection has another endpoint, which it does not say.
 *
 * That client repeats a refused call within 25 ms, at its next endpoint. So one call is refused, the *probe*, and again
 * each time that it comes back:
 *
 *   a call is refused ─┬─ it stays away ────────▶ the client has left: further calls can be refused
 *                      └─ it keeps coming back ─▶ the client has nowhere else to go: this call and the others are served
 *
 * The test is repeated every few seconds, because a cancelled probe stays away too, and one may come back by chance.
 * While in doubt the client is served, which is what etcd does.
 */

/** What tells a repeated call from a new one. */
export interface Attempt {
  /** Equal for equal requests. */
  readonly fingerprint: number;
  /** The time until the call's deadline, which shrinks with each repetition. Infinity if it has none. */
  readonly remainingMs: number;
}

interface Probe extends Attempt {
  /** `remainingMs` of the first attempt. */
  readonly timeoutMs: number;
  readonly refusedMs: number;
  /** If the probe has not come back by this time, it has been sent elsewhere. */
  readonly dueMs: number;
  readonly returnCount: number;
}

type State =
  | { readonly kind: "untested" }
  | { readonly kind: "testing"; readonly probe: Probe }
  | { readonly kind: "stays"; readonly sinceMs: number };

/** With two endpoints and many concurrent calls, each attempt comes back with a chance of one half. */
const RETURNS_MAX = 10;
/** So few returns do not cast doubt on an earlier departure. */
const CHANCE_RETURNS = 2;
/** Covers the client's backoff and a round trip. */
const RETURN_MS = 150;
/** Less than the client's backoff, and more than the spread between the timeouts of equal new calls. */
const TIMEOUT_STEP_MS = 10;
const RETEST_MS = 4000;
/** Some calls cannot be probes. If only those come, a wrong result ends after this time. */
const RESULT_MS = 2 * RETEST_MS;

export class DepartureDetector {
  #state: State = { kind: "untested" };

  /** True if the client is known to take refused calls elsewhere. */
  hasLeft(nowMs: number): boolean {
    if (this.#state.kind !== "testing") return false;

    const { dueMs, refusedMs } = this.#state.probe;
    return nowMs >= dueMs && nowMs - refusedMs < RESULT_MS;
  }

  /** Call with each call that the client would repeat. Returns true if it is to be refused. */
  refuses(attempt: Attempt, nowMs: number): boolean {
    const state = this.#state;
    if (state.kind === "stays" && nowMs - state.sinceMs < RETEST_MS) return false;

    if (state.kind === "testing" && nowMs - state.probe.refusedMs < RETEST_MS) {
      if (!isRepetition(attempt, state.probe)) return this.hasLeft(nowMs);
      this.#state = afterReturn(state.probe, attempt, nowMs);
      return this.#state.kind === "testing";
    }

    const dueMs = this.hasLeft(nowMs) ? nowMs : nowMs + RETURN_MS;
    const probe = { ...attempt, timeoutMs: attempt.remainingMs, refusedMs: nowMs, dueMs, returnCount: 0 };
    this.#state = { kind: "testing", probe };
    return true;
  }
}

function isRepetition({ fingerprint, remainingMs }: Attempt, probe: Probe): boolean {
  return fingerprint === probe.fingerprint && remainingMs <= probe.remainingMs - TIMEOUT_STEP_MS;
}

function afterReturn(probe: Probe, { remainingMs }: Attempt, nowMs: number): State {
  const returnCount = probe.returnCount + 1;
  const isRunningOut = remainingMs < probe.timeoutMs / 2;
  if (returnCount >= RETURNS_MAX || isRunningOut) return { kind: "stays", sinceMs: nowMs };

  // A starved member reads each return late, so the next one gets as long as this one took, and more.
  const isChance = nowMs >= probe.dueMs && returnCount <= CHANCE_RETURNS;
  const dueMs = isChance ? probe.dueMs : nowMs + RETURN_MS + 2 * (nowMs - probe.refusedMs);
  return { kind: "testing", probe: { ...probe, remainingMs, refusedMs: nowMs, dueMs, returnCount } };
}
