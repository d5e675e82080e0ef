/**
 * One simulated client's calls to the Lease service. Each response is logged in the simulation's trace and passed to
 * the lease checkers before the client sees it.
 */

import { ERRORS } from "@quorate/api";
import { LeaseKeepAliveRequest, LeaseKeepAliveResponse } from "@quorate/api/messages";
import type { FakeStream } from "@quorate/member/testing";
import { ClusterActor } from "../actor.ts";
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
import type { Asker } from "./rpc-calls.ts";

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

export class LeaseCalls extends ClusterActor<Cluster> {
  /** Called when a member reports that a lease does not exist. */
  onNotFound: (id: bigint) => void = () => {};
  readonly #name: string;
  readonly #oracles: LeaseOracles;
  readonly #ask: Asker;
  readonly #keys: KvClient;
  #keepAlive: KeepAliveStream | null = null;

  constructor(name: string, cluster: Cluster, oracles: LeaseOracles) {
    super(cluster);
    this.#name = name;
    this.#oracles = oracles;
    this.#ask = cluster.calls.askerOf(name, TIMEOUT_MS);
    this.#keys = new KvClient(name, cluster, oracles.history);
  }

  /**
   * Grants a lease. If `ID` is 0, the member chooses the lease ID. `done` receives the lease ID, or null if the grant
   * was not acknowledged.
   */
  grant(at: SimNode, ID: bigint, TTL: number, done: (id: bigint | null) => void): void {
    const what = `grant ${ID === 0n ? "a lease" : `lease ${ID}`} of ${TTL} s`;
    this.#ask(at, what, "LeaseGrant", { ID, TTL }, ({ response: granted }, sentMs) => {
      if (granted === null) return done(null);
      if (ID === 0n) this.sim.trace.line(this.#name, () => `has lease ${granted.ID}`);
      this.#oracles.lifetimes.promised(granted.ID, sentMs, granted.TTL);
      this.sim.count("leasesGranted");
      done(granted.ID);
    });
  }

  revoke(at: SimNode, ID: bigint): void {
    this.#oracles.lifetimes.revoking(ID);
    this.#ask(at, `revoke lease ${ID}`, "LeaseRevoke", { ID }, (result, sentMs) => {
      if (result.response !== null || result.error?.message === ERRORS.LeaseNotFound.message)
        this.#notFound(ID, sentMs);
    });
  }

  /** Writes keys of the lease clients. The operation may attach keys only to `lease`. */
  write(at: SimNode, operation: KvOperation, lease: bigint): void {
    const sentMs = this.sim.time.nowMs;
    this.#keys.send(at, operation, TIMEOUT_MS, (isAnswered, { error }) => {
      if (isAnswered) this.sim.count("leasedKeysWritten");
      else if (error?.message === ERRORS.LeaseNotFound.message) this.#notFound(lease, sentMs);
    });
  }

  timeToLive(at: SimNode, ID: bigint): void {
    const { sim, ledger } = this.cluster;
    const what = `report the TTL of lease ${ID}`;
    const oldestRevision = this.#oracles.lifetimes.oldestLedRevision();
    this.#ask(at, what, "LeaseTimeToLive", { ID, keys: true }, (result, sentMs) => {
      if (result.error?.message === ERRORS.LeaderChanged.message && !this.#oracles.leader.hasLed(at, sentMs)) {
        throw sim.verdict.violate("liveness", "a follower retries a TTL query at the next leader", at.name);
      }
      if (result.response === null) return;
      const { TTL, grantedTTL, keys } = result.response;
      if (grantedTTL === 0) return this.#notFound(ID, sentMs);
      sim.trace.line(this.#name, () => `lease ${ID} has ${TTL} s, and the keys [${keys.map(textOf)}]`);
      this.#oracles.lifetimes.checkKeys(ID, oldestRevision, keys.map(textOf));
      if (ledger.era === 0 && this.#oracles.deadlines.checkTimeToLive(ID, sentMs, TTL)) sim.count("timesToLive");
    });
  }

  list(at: SimNode): void {
    this.#ask(at, "list the leases", "LeaseLeases", {}, ({ response }) => {
      if (response !== null) this.#oracles.lifetimes.listed(response.leases.map(({ ID }) => ID));
    });
  }

  /**
   * Renews a lease on the client's keep-alive stream. If there is no open, responsive stream, opens one to
   * `at`.
   */
  renew(id: bigint, at: SimNode): void {
    const { sim } = this.cluster;
    if (sim.time.nowMs - (this.#keepAlive?.silentSinceMs ?? NEVER) > sim.config.electionMs) this.closeStream();
    if (this.#keepAlive === null || this.#keepAlive.process.isEnded || this.#keepAlive.stream?.call.isOpen === false) {
      this.#keepAlive = { at, process: at.process, stream: null, silentSinceMs: NEVER, waiting: [] };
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
    const { sim, calls } = this.cluster;
    const call = calls.newCall(at, "/etcdserverpb.Lease/LeaseKeepAlive");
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
}
