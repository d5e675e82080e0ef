/**
 * Connects the admission of a member or observer with the built-in CA (lifecycle/src/pki/admission.ts) to its process: the
 * peer port and the TLS connections.
 */

import type { RequestListener } from "node:http";
import { dirname } from "node:path";
import type { SelfReport } from "@quorate/health";
import type { PeerClient } from "@quorate/host/peers/peer-client";
import { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { fetchRegistry } from "@quorate/host/pki/registry-fetch";
import { BoundedCache } from "@quorate/host/system/bounded-cache";
import { headerOf, type ReceivedHeaders } from "@quorate/lifecycle/identity/compatibility";
import { callingObserverIn } from "@quorate/lifecycle/observer/resync";
import { ADMISSION_TICK_MS, Admission, type AdmissionDeps } from "@quorate/lifecycle/pki/admission";
import { formerCasOf } from "@quorate/lifecycle/pki/ca-trust";
import { type OldClient, Sightings } from "@quorate/lifecycle/pki/old-clients";
import type {
  FetchOutcome,
  RegistryMember,
  RegistryObserver,
  RegistryRequest,
} from "@quorate/lifecycle/pki/registry-deps";
import type { Presented } from "@quorate/lifecycle/pki/verdict";
import type { CertificateOperations, Member } from "@quorate/member";
import { idText } from "@quorate/membership";
import { nullOnError, plainAddress } from "@quorate/platform";
import type { RouteHandlers } from "../peers/router.ts";
import { certificateOperationsOf, certificateRoutes } from "./certificate-operations.ts";
import { hasOwnKey } from "./own-key-routes.ts";
import { RegistryGate, WAIT_MS } from "./registry-gate.ts";
import { serveRegistry } from "./registry-route.ts";
import { heldWhileStarting } from "./starting-peer-port.ts";

/** What an observer's last replication stream has shown. */
interface ObserverStream {
  readonly presented: Presented;
  /** True once the observer's name has been recorded. */
  isNamed: boolean;
}

/** The maximum number of observers whose certificates are remembered. It is several times what a member accepts. */
const OBSERVERS_MAX = 4096;
const WAITING_REPORTED_MAX = 8;

export class RegistryController extends Admission<BuiltInCa> {
  readonly gate: RegistryGate;
  readonly sightings: Sightings = new Sightings();
  #client: PeerClient | null = null;
  /** By observer ID, with the most recent one last. */
  readonly #observers = new BoundedCache<ObserverStream>(OBSERVERS_MAX);
  #hasUnnamedObservers = false;
  #startedMs = Number.POSITIVE_INFINITY;

  /** Loads the registry from the `authority` directory, and writes nothing before {@link start}. */
  constructor(directory: string, deps: AdmissionDeps) {
    super(new BuiltInCa(directory, deps.log), deps);
    this.gate = new RegistryGate({
      ...deps,
      formerCas: (file) => (dirname(file) === directory ? formerCasOf(this.service.current.rotation, this.ownCa) : []),
      verdict: (presented) => this.verdict(presented),
      unsynced: () => this.unsynced(),
      isOwn: (leaf) => nullOnError(() => this.files.certifiesOwnKey(leaf)) === true,
      crossSigned: (chain) => this.crossSigned(chain),
      admitted: (presented, remoteAddress) => {
        this.see(presented, {});
        this.sightings.record(this.service.current, presented, remoteAddress, deps.clock.wallMs());
      },
    });
  }

  /** Returns the clients of an old CA that have connected, or are connected. */
  oldClients(): OldClient[] {
    return this.sightings.list(this.service.current, this.gate.connections, this.deps.clock.wallMs());
  }

  /** Returns the operations with which operators list and revoke credentials. */
  operationsOn(member: Member): CertificateOperations {
    return certificateOperationsOf(member, this);
  }

  /**
   * Call when the member has started, before its peer port opens. `rejected` is called if this is an observer, and the
   * voters reject its certificate.
   */
  start(member: Member, client: PeerClient, rejected: (error: Error) => void): void {
    this.running = member;
    this.#client = client;
    this.#startedMs = this.deps.clock.monotonicMs();
    this.startRegistry();
    this.intervals.every(ADMISSION_TICK_MS, () => {
      if (member.isStopping) return;
      this.#nameObservers(member);
      const why = member.upstream === null ? null : this.service.rejection;
      if (why === null) return;
      this.intervals.stop();
      rejected(new Error(`${why}: to run an observer here again, delete its data directory and use a new join token`));
    });
  }

  /**
   * Returns the handler of the registry's route, and wraps that of replication streams to learn which observers
   * connect.
   */
  handlers(member: Member, { observe }: RouteHandlers): RouteHandlers {
    return {
      ...certificateRoutes(this.operationsOn(member), member),
      registry: (call) => {
        const isMember = this.gate.connections.get(call.request.socket)?.kind === "member";
        serveRegistry(this.service, idText(member.id), !isMember, call);
      },
      observe: (call) => {
        const presented = this.gate.connections.get(call.request.socket);
        if (presented?.kind === "observer") this.#observes(call.request.headers, presented);
        observe!(call);
      },
    };
  }

  /** Wraps the peer port's router; see {@link heldWhileStarting}. */
  guarded(router: RequestListener): RequestListener {
    // If the key cannot be read, the caller waits like any other.
    return heldWhileStarting(
      this.service,
      (request) => nullOnError(() => hasOwnKey(this.files, request)) ?? false,
      router,
    );
  }

  /** Returns the registry's part of the health report. A sync that clients can still wait for is no problem. */
  report(): Pick<SelfReport, "registryProblem" | "waitingObservers"> {
    const { isSynced, loss } = this.service;
    if (loss !== null) return { registryProblem: { state: "lost", path: this.files.registry.path } };
    const isOverdue = !isSynced && this.deps.clock.monotonicMs() - this.#startedMs > WAIT_MS;
    const clusterId = this.running?.state.membership.clusterId;
    const waiting = [...this.gate.waitingHeads]
      .flatMap(
        ([{ remoteAddress = "" }, head]) => callingObserverIn(head, plainAddress(remoteAddress), clusterId) ?? [],
      )
      .sort((a, b) => b.appliedIndex - a.appliedIndex);
    const distinct = [...new Map(waiting.map((each) => [each.id, each])).values()];
    return {
      ...(isOverdue && { registryProblem: { state: "unsynced" } }),
      ...(waiting.length > 0 && { waitingObservers: distinct.slice(0, WAITING_REPORTED_MAX) }),
    };
  }

  protected enforce(): void {
    this.gate.recheck();
  }

  observers(): RegistryObserver[] {
    const sender = this.running?.replicationSender;
    if (sender === undefined) return [];
    const all = [
      ...sender.observers.map(({ id, name }) => ({ id: idText(id), name, isConnected: true })),
      ...sender.disconnected
        .filter(({ isLeaving }) => !isLeaving)
        .map(({ id, name }) => ({ id: idText(id), name, isConnected: false })),
    ];
    return all.filter((observer) => {
      const stream = this.#observers.get(observer.id);
      return stream === undefined || this.verdict(stream.presented) === null;
    });
  }

  protected fetch(source: RegistryMember, request: RegistryRequest, signal?: AbortSignal): Promise<FetchOutcome> {
    const member = this.running!;
    return fetchRegistry(this.#client!.http, source, {
      ...request,
      clusterId: idText(member.state.membership.clusterId),
      selfId: idText(member.id),
      timeoutMs: member.requestTimeoutMs,
      signal,
      responded: (socket) => {
        const presented = this.gate.connections.get(socket);
        if (presented !== undefined) this.dialed(source, presented);
      },
    });
  }

  #observes(headers: ReceivedHeaders, presented: Presented): void {
    const id = headerOf(headers, "x-server-from").slice(0, 16);
    this.#observers.add(id, { presented, isNamed: false });
    this.#hasUnnamedObservers = true;
  }

  /** Records the names of new observers. An observer says its name only after its replication stream has opened. */
  #nameObservers({ replicationSender }: Member): void {
    if (!this.#hasUnnamedObservers) return;
    for (const { id, name } of [...replicationSender.disconnected, ...replicationSender.observers]) {
      const observer = this.#observers.get(idText(id));
      if (observer?.isNamed === false) observer.isNamed = this.see(observer.presented, { name });
    }
    this.#hasUnnamedObservers = [...this.#observers.values()].some(({ isNamed }) => !isNamed);
  }
}
