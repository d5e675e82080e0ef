/**
 * A simulated client that reads and writes keys with several calls in flight. It passes every outcome to the
 * serializability checker. It abandons some calls early, and checks that the member responds to all other calls in
 * time.
 */

import { type Bound, ERRORS, type ErrorKind, KNOWS_UNFIT, MAX_AGE, MIN_REVISION, UNFIT_REFUSAL } from "@quorate/api";
import { ClusterActor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import { describeOperation, describeResponse } from "../oracles/kv-formatting.ts";
import type { KvOperation, ModelRejection } from "../oracles/kv-model.ts";
import type { History, KvRequest } from "../oracles/strict-serializability.ts";
import { callOf } from "./kv-request-codec.ts";
import type { CallResult, Metadata } from "./rpc-calls.ts";

const MODEL_REJECTIONS: readonly ModelRejection[] = ["Compacted", "DuplicateKey", "FutureRevision", "KeyNotFound"];
/**
 * These errors, like MODEL_REJECTIONS and UNFIT_REFUSAL, guarantee that the call had no effect. After any other error, the call might
 * still take effect.
 */
const OTHER_REJECTIONS: readonly ErrorKind[] = [
  "AuthOldRevision",
  "Corrupt",
  "InvalidAuthToken",
  "LeaseNotFound",
  "NoLeader",
  "NoSpace",
  "NotSupportedForLearner",
  "PermissionDenied",
  "ProposalDropped",
  "TooManyRequests",
  "UserEmpty",
];

/** As from Quorate's client, which an unfit member refuses. */
const REQUIRE_LEADER: Metadata = { hasleader: "true", [KNOWS_UNFIT]: "true" };

/**
 * How much later than its deadline a member's response may arrive. Members check for timed-out calls only twice a
 * second.
 */
const MARGIN_MS = 1500;
/**
 * MARGIN_MS is counted down in timer ticks of this length, so that a long pause of the member's process uses up only
 * one tick of the margin.
 */
const TICK_MS = 100;
/** A timeout that is longer than any run. */
const NO_TIMEOUT_MS = 3_600_000;

export class KvClient extends ClusterActor<Cluster> {
  readonly name: string;
  /** The number of calls in flight. */
  inFlight = 0;
  readonly #history: History;
  readonly #mayRequireLeader: boolean;
  readonly #metadata: Metadata;
  /**
   * The number of calls sent without a staleness bound (a limit on how old a read's data may be). Every third such call
   * carries the require-leader header.
   */
  #unboundedCount = 0;

  /** If `requiresLeader` is false, no call carries the require-leader header. The other calls carry `metadata`. */
  constructor(
    name: string,
    cluster: Cluster,
    history: History,
    { requiresLeader = true, metadata = {} }: { requiresLeader?: boolean; metadata?: Metadata } = {},
  ) {
    super(cluster);
    this.#mayRequireLeader = requiresLeader;
    this.#metadata = metadata;
    this.name = name;
    this.#history = history;
  }

  /** Draws a client timeout: very short, a few election timeouts, or effectively infinite. */
  timeoutMs(rng: Prng): number {
    if (rng.oneIn(4)) return NO_TIMEOUT_MS;
    return this.sim.config.electionMs * (rng.oneIn(8) ? rng.between(0, 0.1) : rng.between(0.5, 4));
  }

  /**
   * Sends an operation. `done` receives whether it succeeded. A read with a staleness `bound` must not specify a
   * revision.
   */
  send(
    at: SimNode,
    operation: KvOperation,
    timeoutMs: number,
    done?: (isAnswered: boolean, result: CallResult) => void,
    bound?: Bound,
  ): void {
    const { sim, ledger, calls } = this.cluster;
    const { revision, compactRevision } = isSerializable(operation) ? at.member.state.store : ledger;
    const kvRequest = {
      client: this.name,
      operation,
      era: ledger.era,
      floor: {
        revision: bound === undefined ? revision : Math.max(revision, this.#floorOf(at, bound)),
        compactRevision,
      },
    };
    const requiresLeader = this.#mayRequireLeader && bound === undefined && ++this.#unboundedCount % 3 === 0;
    const metadata = bound === undefined ? (requiresLeader ? REQUIRE_LEADER : this.#metadata) : metadataOf(bound);
    const { path, type, request, read } = callOf(operation);
    this.#history.invoked(kvRequest);
    sim.trace.line(
      this.name,
      () =>
        `asks ${at.name}: ${describeOperation(operation)}${bound === undefined ? "" : ` ${JSON.stringify(metadata)}`}`,
    );
    const ended = this.#enforceDeadline(at, operation, requiresLeader);
    this.inFlight++;
    const outcomeText = (result: CallResult): void => {
      this.inFlight--;
      ended();
      if (result.bytes === null) this.#failed(at, kvRequest, result.error);
      else {
        const response = read(result.messages);
        sim.trace.line(this.name, () => `response from ${at.name}: ${describeResponse(operation, response)}`);
        sim.count(isRead(operation) ? "readsAnswered" : "writesAnswered");
        this.#history.succeeded(kvRequest, response);
      }
      done?.(result.bytes !== null, result);
    };
    calls.call(at, path, type, request, timeoutMs, outcomeText, undefined, metadata);
  }

  /**
   * Returns the oldest revision that a bounded-staleness read may return, given its maximum age and minimum revision.
   * This limit is at least as strict as the guarantee to clients, because writes are applied before they are
   * acknowledged.
   */
  #floorOf(at: SimNode, { maxAgeMs, minRevision }: Bound): number {
    const { sim, ledger } = this.cluster;
    // Skip the maximum-age check if the member's wall clock was changed. If a pause stops the monotonic clock, only the
    // wall clock reveals that pause, and setting the wall clock back can hide it.
    if (at.clock.wallAheadMs !== 0 || maxAgeMs === Number.POSITIVE_INFINITY) return minRevision;
    let revision = ledger.revision;
    while ((ledger.change(revision)?.atMs ?? Number.NEGATIVE_INFINITY) >= sim.time.nowMs - maxAgeMs) revision--;
    return Math.max(minRevision, revision);
  }

  #failed(at: SimNode, request: KvRequest, error: CallResult["error"]): void {
    const { sim } = this.cluster;
    const isIt = (kind: ErrorKind): boolean => ERRORS[kind].message === error?.message;
    const outcome = error === null ? `gets no response from ${at.name}` : `response from ${at.name}: ${error.message}`;
    sim.trace.line(this.name, () => `${outcome}, to ${describeOperation(request.operation)}`);
    const reason = MODEL_REJECTIONS.find(isIt) ?? null;
    const isRedirected = error?.message === UNFIT_REFUSAL;
    const isRejected = reason !== null || OTHER_REJECTIONS.some(isIt) || isRedirected;
    if (isRedirected) sim.count("callsRedirected");
    sim.count(isRejected ? "callsRefused" : "callsUndecided");
    if (isRejected) this.#history.rejected(request, reason);
    else if (error?.code === ERRORS.EmptyKey.code) {
      throw sim.verdict.violate("strict-serializability", "valid requests are not rejected as invalid", error.message);
    }
  }

  /**
   * Fails the simulation run if the member does not respond to the call in time. Returns a function that cancels the
   * check.
   *
   * The deadline uses the member's own timers, so that process pauses do not count. A read may wait for the previous
   * ReadIndex batch, so a read gets two request timeouts. No call times out while the member spends many event-loop
   * turns applying one entry.
   */
  #enforceDeadline(at: SimNode, operation: KvOperation, requiresLeader: boolean): () => void {
    const { process, member } = at;
    const electionWaitMs = requiresLeader ? 2 * this.sim.config.electionMs : 0;
    const requestMs = member.requestTimeoutMs * (isRead(operation) ? 2 : 1);
    const limitMs = electionWaitMs + requestMs;
    const overdue = (): void => {
      const detail = `${this.name} has waited ${limitMs + MARGIN_MS} ms for ${at.name} to ${describeOperation(operation)}`;
      throw this.sim.verdict.violate("liveness", "a member completes each call in time", detail);
    };
    let leftMs = MARGIN_MS;
    let stopListening = (): void => {};
    // The member may find an entry blocking at its own check, although that entry begins and ends between two ticks.
    const afterEvent = (node: SimNode): void => {
      if (node === at && member.consensus.isApplyBlocked) leftMs = MARGIN_MS;
    };
    const tick = (): void => {
      if (leftMs <= 0) overdue();
      leftMs -= TICK_MS;
      timer = process.after(TICK_MS, tick);
    };
    const awaitRequest = (): void => {
      timer = process.after(requestMs, () => {
        stopListening = this.cluster.listen({ afterEvent });
        tick();
      });
    };
    // A pause does not count toward the wait for an election, and the request's own timeouts begin after that wait.
    const awaitElection = (waitMs: number): void => {
      if (waitMs <= 0) return awaitRequest();
      timer = process.after(Math.min(TICK_MS, waitMs), () => awaitElection(waitMs - TICK_MS));
    };
    let timer = process.after(0, () => awaitElection(electionWaitMs));
    return () => {
      timer.cancel();
      stopListening();
    };
  }
}

function metadataOf({ maxAgeMs, minRevision }: Bound): Metadata {
  return {
    ...(maxAgeMs === Number.POSITIVE_INFINITY ? {} : { [MAX_AGE]: `${maxAgeMs}ms` }),
    ...(minRevision === 0 ? {} : { [MIN_REVISION]: `${minRevision}` }),
  };
}

/** Returns the range requests of a read-only operation, or null if the operation goes through the Raft log. */
function rangesOf(operation: KvOperation): readonly KvOperation[] | null {
  const parts = operation.kind === "txn" ? [...operation.success, ...operation.failure] : [operation];
  return parts.every(({ kind }) => kind === "range") ? parts : null;
}

function isRead(operation: KvOperation): boolean {
  return rangesOf(operation) !== null;
}

function isSerializable(operation: KvOperation): boolean {
  return rangesOf(operation)?.every((each) => each.kind === "range" && each.serializable === true) === true;
}
