/**
 * Probes one peer, and keeps what the probes have shown: the peer's vitals, the waits for its responses, and the kind of
 * fault that they suggest. At most one probe is in progress.
 *
 *   calm:   every 4 s, on a kept connection
 *   alert:  twice per election timeout. The first probe uses the kept connection, so that the vitals most likely arrive.
 *           The second tests a new connection, and every fourth is padded.
 */
import type { LinkFault } from "@quorate/health";
import type { Probe, ProbeOutcome, Vitals } from "./vitals.ts";
import { LongWaits } from "./wait-meters.ts";

/** etcd sends two probes in this interval. One is enough to measure the round trip and the clock skew. */
const PROBE_INTERVAL_MS = 4_000;
/** One in this many probes uses a new connection: about one a minute while the cluster is calm. */
const PROBES_PER_CONNECTION = 15;
/** Padding every probe would take a large share of a thin link. */
const PROBES_PER_PADDING = 4;
/** Vitals count for this many election timeouts. */
const VITALS_TIMEOUTS = 2;
/** Linux retransmits a lost segment after 200 ms at the earliest. */
const RETRANSMISSION_MS = 200;
const ROUND_TRIPS_KEPT = 10;
/** One late response may be a pause of either process. */
const LATE_ROUND_TRIPS_MIN = 2;
/** A queue delays this many probes in a row, which random loss seldom does. */
const QUEUED_ROUND_TRIPS_MIN = 4;

export class LinkProbes {
  /** The time that was spent waiting for responses that took half an election timeout or longer. */
  readonly longWaits: LongWaits;
  readonly #timeoutMs: number;
  readonly #roundTripsMs: number[] = [];
  #vitals: Vitals | null = null;
  #vitalsMs = Number.NEGATIVE_INFINITY;
  #pending: Probe | null = null;
  #lastOutcome: ProbeOutcome["kind"] = "answered";
  #sentMs: number;
  /** When the first probe after the last response was sent; null if there is none. */
  #waitingSinceMs: number | null = null;
  /** The number of probes since the alert began or ended. */
  #count = 0;
  #isAlert = false;
  /** True from a TLS handshake or padded probe that got no response, until a padded probe gets one. */
  #hasLostLarge = false;

  /** `timeoutMs` is the election timeout. */
  constructor(timeoutMs: number, nowMs: number) {
    this.#timeoutMs = timeoutMs;
    this.#sentMs = nowMs;
    this.longWaits = new LongWaits({ longMs: timeoutMs / 2, timeoutMs });
  }

  /** The peer's last vitals, however old. */
  get lastVitals(): Vitals | null {
    return this.#vitals;
  }

  /** Returns null unless the peer has sent vitals within this many election timeouts. Default: two. */
  currentVitals(nowMs: number, timeouts: number = VITALS_TIMEOUTS): Vitals | null {
    return nowMs - this.#vitalsMs <= timeouts * this.#timeoutMs ? this.#vitals : null;
  }

  /** Returns for how long probes have got no response. */
  waitMs(nowMs: number): number {
    return nowMs - (this.#waitingSinceMs ?? nowMs);
  }

  /** True if the peer does not respond, and may be running nevertheless. */
  isSilent(nowMs: number): boolean {
    return this.#lastOutcome !== "refused" && this.waitMs(nowMs) >= this.#timeoutMs;
  }

  get hasFailed(): boolean {
    return this.#lastOutcome !== "answered";
  }

  get fault(): LinkFault | null {
    if (this.#lastOutcome === "refused") return "no-connection";

    // On a lossy or saturated link any probe may time out, so the round trips decide first.
    const latest = this.#roundTripsMs.slice(-3);
    const isAlwaysLong = latest.length === 3 && Math.min(...latest) >= this.#timeoutMs / 2;
    if (isAlwaysLong) return "slow";

    const quickestMs = Math.min(...this.#roundTripsMs);
    const lateCount = this.#roundTripsMs.filter((ms) => ms >= quickestMs + RETRANSMISSION_MS).length;
    if (lateCount >= LATE_ROUND_TRIPS_MIN) return hasQueued(this.#roundTripsMs) ? "slow" : "loss";

    if (this.#lastOutcome === "unconnected") return "no-connection";
    return this.#hasLostLarge ? "large-packets" : null;
  }

  /** Call at each tick. Returns true if a probe is due. */
  tick(isAlert: boolean, nowMs: number): boolean {
    this.longWaits.update(this.waitMs(nowMs), nowMs);
    if (isAlert !== this.#isAlert) this.#count = 0;
    this.#isAlert = isAlert;

    const intervalMs = isAlert ? Math.min(this.#timeoutMs / 2, PROBE_INTERVAL_MS) : PROBE_INTERVAL_MS;
    return this.#pending === null && nowMs - this.#sentMs >= intervalMs;
  }

  /** Makes the next probe due at once, because this member's vitals have news. */
  hurry(): void {
    this.#sentMs = Number.NEGATIVE_INFINITY;
  }

  /** Returns the probe to send. Call {@link ended} with its outcome. */
  begin(vitals: Vitals, nowMs: number): Probe {
    this.#count++;
    this.#sentMs = nowMs;
    this.#waitingSinceMs ??= nowMs;

    const { hasFailed } = this;
    const testsPort = this.#count % PROBES_PER_CONNECTION === (this.#isAlert ? 2 : 0);
    const testsSize = this.#hasLostLarge || (this.#isAlert && this.#count % PROBES_PER_PADDING === 0);
    this.#pending = { vitals, isOnNewConnection: hasFailed || testsPort, isPadded: testsSize && !hasFailed };
    return this.#pending;
  }

  ended(outcome: ProbeOutcome): void {
    const { isOnNewConnection, isPadded } = this.#pending!;
    this.#pending = null;
    this.#lastOutcome = outcome.kind;

    if (outcome.kind === "answered") {
      this.#waitingSinceMs = null;
      this.#roundTripsMs.push(outcome.roundTripMs);
      if (this.#roundTripsMs.length > ROUND_TRIPS_KEPT) this.#roundTripsMs.shift();
      if (isPadded) this.#hasLostLarge = false;
      return;
    }

    // Old round trips must not explain a link that has stopped working altogether.
    this.#roundTripsMs.splice(0, Math.ceil(this.#roundTripsMs.length / 2));
    if (outcome.kind !== "unanswered") this.#hasLostLarge = false;
    else if (isPadded || isOnNewConnection) this.#hasLostLarge = true;
  }

  /** Call with the vitals in the peer's own probes, and in its responses. */
  heard(vitals: Vitals, nowMs: number): void {
    this.#vitals = vitals;
    this.#vitalsMs = nowMs;
  }
}

function hasQueued(roundTripsMs: readonly number[]): boolean {
  let runLength = 0;
  for (const ms of roundTripsMs) {
    runLength = ms >= RETRANSMISSION_MS ? runLength + 1 : 0;
    if (runLength === QUEUED_ROUND_TRIPS_MIN) return true;
  }
  return false;
}
