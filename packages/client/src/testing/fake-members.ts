/**
 * Scriptable fake members on an in-memory network, with a manual clock, so that tests of long timeouts run instantly.
 */

import type { Duplex } from "node:stream";
import { ERRORS, type ErrorKind, StatusCode, UNFIT_REFUSAL } from "@quorate/api";
import { LeaseKeepAliveRequest, LeaseKeepAliveResponse, WatchRequest, WatchResponse } from "@quorate/api/messages";
import type { Timer, Timers } from "@quorate/platform";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import { RpcError, type Method as RpcMethod, RpcServer, type ServerCall } from "@quorate/rpc";
import { FakeSocket } from "@quorate/rpc/testing";
import type { ClientPlatform } from "../cluster/client-platform.ts";
import type { Endpoint } from "../cluster/endpoints.ts";
import * as methods from "../cluster/rpc-methods.ts";

/**
 * How a fake member handles a call: respond with a message or raw bytes, return an error, never respond, or drop the
 * connection.
 */
export type Answer = object | ErrorKind | "nothing" | "hang up";

export class FakePlatform extends ManualPlatform implements ClientPlatform {
  readonly random: SeededRandom = new SeededRandom(1);
  readonly clock: this = this;
  readonly timers: this = this;
  readonly members: Map<string, FakeMember> = new Map();
  /** The leases of the store that the members share. */
  readonly leases: Set<bigint> = new Set();
  /** Every URL that was dialed, in order. */
  readonly dials: string[] = [];

  /** The timers of the fake members, which `clientTimerCount` does not count. */
  readonly memberTimers: Timers = {
    after: (delayMs, fire) => {
      const timer = this.after(delayMs, () => {
        this.#ofMembers.delete(timer);
        fire();
      });
      this.#ofMembers.add(timer);
      return {
        cancel: () => {
          this.#ofMembers.delete(timer);
          timer.cancel();
        },
      };
    },
    nextTurn: (run) => this.nextTurn(run),
  };
  readonly #ofMembers: Set<Timer> = new Set();

  /** The number of the client's pending timers. */
  get clientTimerCount(): number {
    return this.timerCount - this.#ofMembers.size;
  }

  /** The IP addresses of names. A member is then registered under its address. Other names resolve to themselves. */
  readonly names: Map<string, readonly string[]> = new Map();

  /** A silent resolver fails after ten seconds, and an unreachable one at once. */
  dns: "answering" | "silent" | "unreachable" = "answering";

  async lookup(host: string): Promise<readonly string[]> {
    const { dns } = this;
    if (dns === "silent") await new Promise<void>((resolve) => this.memberTimers.after(10_000, resolve));
    if (dns !== "answering") throw Object.assign(new Error(`getaddrinfo EAI_AGAIN ${host}`), { code: "EAI_AGAIN" });

    const ips = this.names.get(host) ?? [host];
    if (ips.length === 0) throw Object.assign(new Error(`getaddrinfo ENOTFOUND ${host}`), { code: "ENOTFOUND" });
    return ips;
  }

  dial({ url: named, host, ip = host }: Endpoint): Duplex {
    const url = named.replace(`//${host}`, `//${ip}`);
    this.dials.push(url);
    const [near, far] = [new FakeSocket(), new FakeSocket()];
    const member = this.members.get(url);
    if (member === undefined || !member.isUp) {
      this.nextTurn(() => {
        near.emit(
          "error",
          Object.assign(new Error(`connect ECONNREFUSED ${url}`), { code: "ECONNREFUSED", syscall: "connect" }),
        );
        near.destroy();
      });
      return near.asDuplex();
    }
    near.peer = (bytes) => {
      const arrive = (): unknown => member.isPaused || far.destroyed || far.emit("data", bytes);
      if (member.tripMs === 0) this.nextTurn(arrive);
      else this.memberTimers.after(member.tripMs, arrive);
    };
    far.peer = (bytes) => this.nextTurn(() => member.isPaused || near.destroyed || near.emit("data", bytes));
    near.once("close", () => this.nextTurn(() => far.destroy()));
    far.once("close", () => this.nextTurn(() => near.destroy()));
    member.accept(far);
    return near.asDuplex();
  }

  /** Advances the clock, running promise callbacks between timers. */
  async passes(ms: number): Promise<void> {
    const untilMs = this.nowMs + ms;
    do await this.settles();
    while (this.fireNext(untilMs));
  }

  /** Runs all pending work without advancing the clock. */
  async settles(): Promise<void> {
    do await new Promise((resolve) => setImmediate(resolve));
    while (this.runTurn());
  }
}

/** A member that has a leader and accepts every call. Tests override its responses per method. */
export class FakeMember {
  readonly url: string;
  isUp = true;
  /** If true, connections stay open but no data passes. */
  isPaused = false;
  /** The round-trip time to this member. */
  tripMs = 0;
  /**
   * How long requests that need the cluster take; Infinity for a stall. Pings, health checks and the creation of watchers
   * stay prompt.
   */
  serviceMs: number | (() => number) = 0;
  readonly #watches: Set<ServerCall> = new Set();
  #isUnfit = false;
  clusterId = 7n;
  memberId: bigint;
  /** The leases of this member's store. Assign a separate set to simulate a different store. */
  leases: Set<bigint>;
  /** The short names of the methods called so far, such as "Put". */
  readonly calls: string[] = [];
  readonly answers: Map<string, Answer | ((token: string | undefined, needsLeader: boolean) => Answer)> = new Map();
  readonly #platform: FakePlatform;
  readonly #server: RpcServer;
  readonly #sockets: Set<FakeSocket> = new Set();

  constructor(platform: FakePlatform, url: string) {
    this.url = url;
    this.#platform = platform;
    this.memberId = BigInt(platform.members.size + 1);
    this.leases = platform.leases;
    platform.members.set(url, this);
    const served = Object.values(methods).map((method): [string, RpcMethod] => [
      method.path,
      { kind: "unary", handle: (call, buffer, start, end) => this.#answer(call, method, buffer.subarray(start, end)) },
    ]);
    served.push([methods.watch.path, this.#streaming((call, message) => this.#watch(call, message))]);
    served.push([methods.leaseKeepAlive.path, this.#streaming((call, message) => this.#renew(call, message))]);
    this.#server = new RpcServer({ methods: new Map(served), clock: platform, timers: platform.memberTimers });
  }

  accept(socket: FakeSocket): void {
    this.#sockets.add(socket);
    socket.once("close", () => this.#sockets.delete(socket));
    this.#server.accept(socket.asDuplex());
  }

  /** Simulates a crash, which drops all connections. */
  async kill(): Promise<void> {
    this.isUp = false;
    for (const socket of this.#sockets) socket.destroy();
    await this.#platform.settles();
  }

  /** Simulates a graceful shutdown: rejects new calls and finishes those in flight. */
  drain(): void {
    this.isUp = false;
    this.#server.drain(5_000, () => {});
  }

  /** An unfit member ends its watches, and refuses what needs the cluster, except renewals that do not hang. */
  setUnfit(isUnfit: boolean): void {
    this.#isUnfit = isUnfit;
    if (isUnfit) for (const call of this.#watches) call.fail(StatusCode.Unavailable, UNFIT_REFUSAL);
  }

  /** The number of open watch streams. */
  get watchCount(): number {
    return [...this.#watches].filter(({ isOpen }) => isOpen).length;
  }

  #streaming(received: (call: ServerCall, message: Uint8Array) => void): RpcMethod {
    return {
      kind: "stream",
      open: () => ({
        message: (call, buffer, start, end) => received(call, buffer.subarray(start, end)),
        halfClosed: (call) => this.#serve(call, () => call.end()),
      }),
    };
  }

  #watch(call: ServerCall, message: Uint8Array): void {
    if (this.#isUnfit) return call.fail(StatusCode.Unavailable, UNFIT_REFUSAL);
    this.#watches.add(call);

    const { createRequest } = WatchRequest.decode(message);
    const header = { clusterId: this.clusterId, memberId: this.memberId };
    const created = createRequest !== undefined;
    const bytes = WatchResponse.encode({ header, created, watchId: createRequest?.watchId ?? -1n });
    call.send(bytes, 0, bytes.length);
  }

  #renew(call: ServerCall, message: Uint8Array): void {
    this.calls.push("LeaseKeepAlive");
    const response = this.#aboutLease("LeaseKeepAlive", LeaseKeepAliveRequest.decode(message));
    const bytes = LeaseKeepAliveResponse.encode(response);
    this.#serve(call, () => call.send(bytes, 0, bytes.length));
  }

  #serve(call: ServerCall, respond: () => void): void {
    const delayMs = typeof this.serviceMs === "number" ? this.serviceMs : this.serviceMs();
    const isForwarded = call.path === methods.leaseKeepAlive.path && Number.isFinite(delayMs);
    if (this.#isUnfit && !isForwarded) call.fail(StatusCode.Unavailable, UNFIT_REFUSAL);
    else if (delayMs === 0) respond();
    else if (Number.isFinite(delayMs)) this.#platform.memberTimers.after(delayMs, respond);
  }

  #aboutLease(method: string, { ID, TTL }: { readonly ID?: bigint; readonly TTL?: number }): object {
    if (method === "LeaseGrant") this.leases.add(ID!);
    return method.startsWith("Lease") ? { ID, TTL: this.leases.has(ID!) ? (TTL ?? 60) : -1 } : {};
  }

  /** The number of open client connections. */
  get connectionCount(): number {
    return this.#sockets.size;
  }

  #answer(call: ServerCall, { request, response, isLocal }: methods.Method<object, object>, message: Uint8Array): void {
    const name = call.path.slice(call.path.lastIndexOf("/") + 1);
    this.calls.push(name);
    const given = this.answers.get(name) ?? this.#aboutLease(name, request.decode(message));
    const answer =
      typeof given === "function" ? given(call.metadata("token"), call.metadata("hasleader") === "true") : given;
    if (answer === "nothing") return;
    if (answer instanceof RpcError) return call.fail(answer.code, answer.message);
    if (answer === "hang up") {
      for (const socket of this.#sockets) socket.destroy();
    } else if (typeof answer === "string") {
      const { code, message } = ERRORS[answer as ErrorKind];
      call.fail(code, message);
    } else {
      const header = { clusterId: this.clusterId, memberId: this.memberId };
      const bytes = answer instanceof Uint8Array ? answer : response.encode({ header, ...answer });
      const { serializable, linearizable } = request.decode(message) as Record<string, unknown>;
      const isEmptyTxn = name === "Txn" && message.length === 0;
      const isAlone = isLocal === true || isEmptyTxn || serializable === true || linearizable === false;
      if (isAlone) call.respond(bytes, 0, bytes.length);
      else this.#serve(call, () => call.respond(bytes, 0, bytes.length));
    }
  }
}
