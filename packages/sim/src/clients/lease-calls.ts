/**
 * One simulated client's calls to the Lease service. Each response is logged in the simulation's trace and passed to
 * the lease checkers before the client sees it.
 */
import { ERRORS } from "@quorate/api";
import {
  type Init,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  LeaseLeasesRequest,
  LeaseLeasesResponse,
  LeaseRevokeRequest,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
  type MessageType,
} from "@quorate/api/messages";
import type { FakeStream } from "@quorate/member/testing";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { SimProcess } from "../cluster/process.ts";
import type { KvOperation } from "../oracles/kv-model.ts";
import type { LeaderAvailability } from "../oracles/leader-availability.ts";
import type { LeaseDeadlines } from "../oracles/lease-deadlines.ts";
import type { LeaseLifetimes } from "../oracles/lease-lifetimes.ts";
import { textOf } from "../oracles/revision-ledger.ts";
import type { History } from "../oracles/strict-serializability.ts";
import { KvClient } from "./kv-client.ts";
import type { CallResult } from "./rpc-calls.ts";

export interface LeaseOracles {
  readonly lifetimes: LeaseLifetimes;
  readonly deadlines: LeaseDeadlines;
  readonly leader: LeaderAvailability;
  readonly history: History;
}

/** The client's side of a LeaseKeepAlive stream. */
interface KeepAliveStream {
  readonly at: SimNode;
  readonly process: SimProcess;
  /** Null until the call has reached the member. */
  stream: FakeStream | null;
  /** The send time of the first request since the last response. Infinite if no request was sent since. */
  silentSinceMs: number;
  /** The renewals that await a response, in request order. */
  readonly waiting: { readonly id: bigint; readonly sentMs: number; readonly ended: () => void }[];
}

const TIMEOUT_MS = 8000;
const NEVER = Number.POSITIVE_INFINITY;
const LEASE = "/etcdserverpb.Lease/";

export class LeaseCalls {
  /** Called when a member reports that a lease does not exist. */
  onNotFound: (id: bigint) => void = () => {};
  readonly #name: string;
  readonly #cluster: Cluster;
  readonly #oracles: LeaseOracles;
  readonly #keys: KvClient;
  #keepAlive: KeepAliveStream | null = null;

  constructor(name: string, cluster: Cluster, oracles: LeaseOracles) {
    this.#name = name;
    this.#cluster = cluster;
    this.#oracles = oracles;
    this.#keys = new KvClient(name, cluster, oracles.history);
  }

  /**
   * Grants a lease. If `ID` is 0, the member chooses the lease ID. `done` receives the lease ID, or null if the grant
   * was not acknowledged.
   */
  grant(at: SimNode, ID: bigint, TTL: number, done: (id: bigint | null) => void): void {
    const what = `grant ${ID === 0n ? "a lease" : `lease ${ID}`} of ${TTL} s`;
    this.#call(at, what, `${LEASE}LeaseGrant`, LeaseGrantRequest, { ID, TTL }, ({ bytes }, sentMs) => {
      if (bytes === null) return done(null);
      const granted = LeaseGrantResponse.decode(bytes);
      if (ID === 0n) this.#cluster.sim.trace.line(this.#name, () => `has lease ${granted.ID}`);
      this.#oracles.lifetimes.promised(granted.ID, sentMs, granted.TTL);
      this.#cluster.sim.count("leasesGranted");
      done(granted.ID);
    });
  }

  revoke(at: SimNode, ID: bigint): void {
    this.#oracles.lifetimes.revoking(ID);
    this.#call(at, `revoke lease ${ID}`, `${LEASE}LeaseRevoke`, LeaseRevokeRequest, { ID }, (result, sentMs) => {
      if (result.bytes !== null || result.error?.message === ERRORS.LeaseNotFound.message) this.#notFound(ID, sentMs);
    });
  }

  /** Writes keys of the lease clients. The operation may attach keys only to `lease`. */
  write(at: SimNode, operation: KvOperation, lease: bigint): void {
    const { sim } = this.#cluster;
    const sentMs = sim.time.nowMs;
    this.#keys.send(at, operation, TIMEOUT_MS, (isAnswered, { error }) => {
      if (isAnswered) sim.count("leasedKeysWritten");
      else if (error?.message === ERRORS.LeaseNotFound.message) this.#notFound(lease, sentMs);
    });
  }

  timeToLive(at: SimNode, ID: bigint): void {
    const { sim, ledger } = this.#cluster;
    const what = `report the TTL of lease ${ID}`;
    const oldestRevision = this.#oracles.lifetimes.oldestLedRevision();
    this.#call(at, what, `${LEASE}LeaseTimeToLive`, LeaseTimeToLiveRequest, { ID, keys: true }, (result, sentMs) => {
      if (result.error?.message === ERRORS.LeaderChanged.message && !this.#oracles.leader.hasLed(at, sentMs)) {
        throw sim.verdict.violate("liveness", "a follower retries a TTL query at the next leader", at.name);
      }
      if (result.bytes === null) return;
      const { TTL, grantedTTL, keys } = LeaseTimeToLiveResponse.decode(result.bytes);
      if (grantedTTL === 0) return this.#notFound(ID, sentMs);
      sim.trace.line(this.#name, () => `lease ${ID} has ${TTL} s, and the keys [${keys.map(textOf)}]`);
      this.#oracles.lifetimes.checkKeys(ID, oldestRevision, keys.map(textOf));
      if (ledger.era === 0 && this.#oracles.deadlines.checkTimeToLive(ID, sentMs, TTL)) sim.count("timesToLive");
    });
  }

  list(at: SimNode): void {
    this.#call(at, "list the leases", `${LEASE}LeaseLeases`, LeaseLeasesRequest, {}, ({ bytes }) => {
      if (bytes !== null) this.#oracles.lifetimes.listed(LeaseLeasesResponse.decode(bytes).leases.map(({ ID }) => ID));
    });
  }

  /**
   * Renews a lease on the client's keep-alive stream. If there is no open, responsive stream, opens one to
   * `otherwiseAt`.
   */
  renew(id: bigint, otherwiseAt: SimNode): void {
    const { sim } = this.#cluster;
    if (sim.time.nowMs - (this.#keepAlive?.silentSinceMs ?? NEVER) > sim.config.electionMs) this.closeStream();
    if (this.#keepAlive === null || this.#keepAlive.process.isEnded || this.#keepAlive.stream?.call.isOpen === false) {
      this.#keepAlive = {
        at: otherwiseAt,
        process: otherwiseAt.process,
        stream: null,
        silentSinceMs: NEVER,
        waiting: [],
      };
    }
    const keepAlive = this.#keepAlive;
    const sentMs = sim.time.nowMs;
    keepAlive.silentSinceMs = Math.min(keepAlive.silentSinceMs, sentMs);
    sim.trace.line(this.#name, () => `asks ${keepAlive.at.name} to renew lease ${id}`);
    keepAlive.process.deliver(() => {
      if (keepAlive.at.state !== "up" || keepAlive.stream?.call.isOpen === false) return;
      keepAlive.stream ??= this.#open(keepAlive);
      keepAlive.waiting.push({ id, sentMs, ended: this.#oracles.deadlines.renewing(id, keepAlive.process) });
      keepAlive.stream.send(LeaseKeepAliveRequest, { ID: id });
    });
  }

  /** Closes the keep-alive stream. */
  closeStream(): void {
    const keepAlive = this.#keepAlive;
    this.#keepAlive = null;
    keepAlive?.process.deliver(() => {
      keepAlive.stream?.call.cancel();
      for (const { ended } of keepAlive.waiting.splice(0)) ended();
    });
  }

  #open(keepAlive: KeepAliveStream): FakeStream {
    const { at, waiting } = keepAlive;
    const { sim, calls } = this.#cluster;
    const call = calls.newCall(at, `${LEASE}LeaseKeepAlive`);
    const stream = at.machine.openStream(call.path, call);
    call.onMessage = () => {
      const { TTL } = stream.received(LeaseKeepAliveResponse)[0]!;
      const { id, sentMs, ended } = waiting.shift()!;
      keepAlive.silentSinceMs = NEVER;
      ended();
      // Handle the response in a later simulated event: the member may be in the middle of applying an entry, and a
      // real member responds only after applying it.
      sim.time.after(0, () => {
        sim.trace.line(
          this.#name,
          () => `response from ${at.name}: lease ${id} is ${TTL > 0 ? "renewed" : "not found"}`,
        );
        if (TTL === 0) return this.#notFound(id, sentMs);
        sim.count("leasesRenewed");
        this.#oracles.lifetimes.promised(id, sentMs, TTL);
      });
    };
    call.onEnd = () => {
      sim.trace.line(this.#name, () => `loses its keep-alive stream to ${at.name}: ${call.status?.message}`);
      for (const { ended } of waiting.splice(0)) ended();
    };
    return stream;
  }

  #notFound(id: bigint, sentMs: number): void {
    this.#oracles.lifetimes.notFound(id, sentMs);
    this.onNotFound(id);
  }

  #call<Request extends object>(
    at: SimNode,
    what: string,
    path: string,
    type: MessageType<Request>,
    request: Init<Request>,
    done: (result: CallResult, sentMs: number) => void,
  ): void {
    const { sim, calls } = this.#cluster;
    const sentMs = sim.time.nowMs;
    sim.trace.line(this.#name, () => `asks ${at.name} to ${what}`);
    calls.call(at, path, type, request, TIMEOUT_MS, (result) => {
      const outcomeText = result.bytes === null ? (result.error?.message ?? "no response") : "done";
      sim.trace.line(this.#name, () => `response from ${at.name}, asked to ${what}: ${outcomeText}`);
      done(result, sentMs);
    });
  }
}
