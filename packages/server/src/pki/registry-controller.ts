/**
 * Connects the certificate registry (lifecycle/src/pki/registry-service.ts) of a member or observer with the built-in CA
 * to its process: the file, the peer port and the TLS connections. It also records the certificates that are in use but
 * whose issuer left no record.
 */
import { randomBytes } from "node:crypto";
import type { RequestListener } from "node:http";
import { dirname } from "node:path";
import type { SelfReport } from "@quorate/health";
import { headerOf, type ReceivedHeaders } from "@quorate/lifecycle/identity/compatibility";
import { callingObserverIn } from "@quorate/lifecycle/observer/resync";
import { formerCasOf } from "@quorate/lifecycle/pki/ca-trust";
import { type HolderFacts, makeRoom, recordFor, recordIdOf } from "@quorate/lifecycle/pki/issuance-records";
import { missedRotationOf } from "@quorate/lifecycle/pki/recovered-ca";
import { type Issued, Registry } from "@quorate/lifecycle/pki/registry";
import type {
  FetchOutcome,
  RegistryMember,
  RegistryObserver,
  RegistryRequest,
} from "@quorate/lifecycle/pki/registry-deps";
import { RegistryService } from "@quorate/lifecycle/pki/registry-service";
import { admitRotations } from "@quorate/lifecycle/pki/rotation-admission";
import { type Presented, verdictOf } from "@quorate/lifecycle/pki/verdict";
import type { CertificateOperations, Member } from "@quorate/member";
import { idText } from "@quorate/membership";
import { type Clock, Intervals, type Log, plainAddress, type Timers } from "@quorate/platform";
import { ENFORCES_HEADER } from "../peers/observer-streams.ts";
import type { PeerClient } from "../peers/peer-client.ts";
import type { RouteHandlers } from "../peers/router.ts";
import { BuiltInCa } from "./built-in-ca.ts";
import { ROTATION_VERIFIER } from "./ca-certificates.ts";
import { certificateOperationsOf, certificateRoutes } from "./certificate-operations.ts";
import { lossAdvice, REGISTRY_FILE, RegistryFile } from "./registry-file.ts";
import { RegistryGate, WAIT_MS } from "./registry-gate.ts";
import { fetchRegistry, serveRegistry } from "./registry-route.ts";
import { heldWhileStarting } from "./starting-peer-port.ts";

interface RegistryControllerDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
}

/** What an observer's last replication stream has shown. */
interface ObserverStream {
  readonly presented: Presented;
  readonly isUnsupported: boolean;
  /** True once the observer's name has been recorded. */
  isNamed: boolean;
}

const TICK_MS = 500;
/** The maximum number of observers whose certificates are remembered. It is several times what a member accepts. */
const OBSERVERS_MAX = 4096;
/** The maximum number of certificates that are recorded in one tick. The others are recorded when they are seen again. */
const SEEN_MAX = 256;
const WAITING_REPORTED_MAX = 8;

export class RegistryController {
  readonly service: RegistryService;
  readonly gate: RegistryGate;
  readonly #ca: BuiltInCa;
  readonly #deps: RegistryControllerDeps;
  readonly #intervals: Intervals;
  #running: { readonly member: Member; readonly client: PeerClient } | null = null;
  /** By observer ID, with the most recent one last. */
  readonly #observers = new Map<string, ObserverStream>();
  #hasUnnamedObservers = false;
  #startedMs = Number.POSITIVE_INFINITY;
  /** The certificates to record in the next tick, by the ID of their record. */
  readonly #seen = new Map<string, { readonly presented: Presented; readonly facts: HolderFacts }>();
  readonly #seenListeners: ((presented: Presented, remoteAddress: string) => void)[] = [];
  readonly #dialedListeners: ((memberId: string, key: string) => void)[] = [];

  /** Loads the registry from the `authority` directory, and writes nothing before {@link start}. */
  constructor(directory: string, deps: RegistryControllerDeps) {
    const { clock, timers, log } = deps;
    this.#ca = new BuiltInCa(directory);
    this.#deps = deps;
    this.#intervals = new Intervals(timers);
    const ownCa = this.#ca.fingerprint.toString("hex");
    this.service = new RegistryService({
      storage: new RegistryFile(directory, log),
      cluster: {
        selfId: () => idText(this.#running?.member.id ?? 0n),
        members: () => this.#members(),
        hasWitness: () => this.#running !== null && this.#running.member.state.membership.witness !== null,
        observers: () => this.#admittedObservers(),
        cas: () => this.#ca.trustedFingerprints,
      },
      fetch: (member, request, signal) => this.#fetch(member, request, signal),
      admit: (own, fetched) => ({
        ...fetched,
        rotation: admitRotations(own.rotation, fetched.rotation, ownCa, ROTATION_VERIFIER),
      }),
      enforce: () => this.gate.recheck(),
      newId: () => randomBytes(8).toString("hex"),
      clock,
      timers,
      log,
    });
    this.gate = new RegistryGate({
      formerCas: (file) => (dirname(file) === directory ? formerCasOf(this.service.current.rotation, ownCa) : []),
      verdict: (presented) => this.verdict(presented),
      unsynced: () => this.unsynced(),
      crossSigned: (chain) => {
        const rotation = missedRotationOf(this.service.current.rotation, ownCa, chain);
        // A starting member sees such chains until it has fetched the rotation from the other voters.
        if (rotation !== null && this.service.isSynced && this.#running?.member.upstream === null)
          this.service.record(Registry.EMPTY.with({ rotation }));
      },
      admitted: (presented, remoteAddress) => {
        this.#see(presented, {});
        for (const listener of this.#seenListeners) listener(presented, remoteAddress);
      },
      timers,
      log,
    });
  }

  /** Returns the reason why the registry rejects a credential, or null. */
  verdict(presented: Presented): string | null {
    return verdictOf(this.service.current, presented);
  }

  /** Throws RegistryRefusal if no further key of an observer or member may be certified. */
  requireRoom(kind: Presented["kind"]): void {
    makeRoom(this.service.current, kind, this.#deps.clock.wallMs());
  }

  /** Records a certificate that this member has issued. It is stored within a second. */
  recordIssued(presented: Presented, facts: HolderFacts): void {
    const record = recordFor(this.service.current, presented, facts, this.#deps.clock.wallMs());
    if (record !== null) this.service.record(Registry.EMPTY.with({ issued: [record] }));
  }

  /** Returns the operations with which operators list and revoke credentials. */
  operationsOn(member: Member): CertificateOperations {
    return certificateOperationsOf(member, this.service, this.#ca.directory, this.#deps.clock);
  }

  /** Calls `listener` for each incoming connection that is admitted with a certificate of the built-in CA. */
  onSeen(listener: (presented: Presented, remoteAddress: string) => void): void {
    this.#seenListeners.push(listener);
  }

  /** Calls `listener` with the key that a member presents, each time that it responds at its peer URL. */
  onDialed(listener: (memberId: string, key: string) => void): void {
    this.#dialedListeners.push(listener);
  }

  /**
   * Call when the member has started, before its peer port opens. `rejected` is called if this is an observer, and the
   * voters reject its certificate.
   */
  start(member: Member, client: PeerClient, rejected: (error: Error) => void): void {
    this.#running = { member, client };
    this.#startedMs = this.#deps.clock.monotonicMs();
    this.service.start();
    const { loss } = this.service;
    if (loss !== null) {
      const advice = lossAdvice(this.#ca.directory);
      this.#deps.log.error("admitting no client certificate until the registry is restored", { error: loss, advice });
    }
    this.#intervals.every(TICK_MS, () => {
      if (member.isStopping) return;
      this.#nameObservers(member);
      this.#recordSeen();
      const why = member.upstream === null ? null : this.service.rejection;
      if (why === null) return;
      this.#intervals.stop();
      rejected(new Error(`${why}: to run an observer here again, delete its data directory and use a new join token`));
    });
  }

  /** Resolves when the registry is stored. */
  stop(): Promise<void> {
    this.#intervals.stop();
    this.#recordSeen();
    return this.service.stop();
  }

  /**
   * Returns the handler of the registry's route, and wraps that of replication streams to learn which observers
   * connect.
   */
  handlers(member: Member, { observe }: RouteHandlers): RouteHandlers {
    return {
      ...certificateRoutes(this.operationsOn(member), member),
      registry: (call) => {
        const isMember = this.gate.presentedOn(call.request.socket)?.kind === "member";
        serveRegistry(this.service, idText(member.id), !isMember, call);
      },
      observe: (call) => {
        const presented = this.gate.presentedOn(call.request.socket);
        if (presented?.kind === "observer") this.#observes(call.request.headers, presented);
        observe!(call);
      },
    };
  }

  /** Wraps the peer port's router; see {@link heldWhileStarting}. */
  guarded(router: RequestListener): RequestListener {
    return heldWhileStarting(this.service, router);
  }

  /** Returns null once the registry is synced. Until then, says why not, and whether waiting is futile. */
  unsynced(): { readonly why: string; readonly isLasting: boolean } | null {
    const { isSynced, loss } = this.service;
    if (isSynced) return null;
    if (loss === null) return { why: "it has not heard from most voters since it started", isLasting: false };
    const isAlone = this.#members().length === 1 && this.#running?.member.upstream === null;
    return { why: "it has lost its certificate registry, and its log output says what to do", isLasting: isAlone };
  }

  /** Returns the registry's part of the health report. A sync that clients can still wait for is no problem. */
  report(): Pick<SelfReport, "registryProblem" | "waitingObservers"> {
    const { isSynced, loss } = this.service;
    if (loss !== null) return { registryProblem: { state: "lost", path: `${this.#ca.directory}/${REGISTRY_FILE}` } };
    const isOverdue = !isSynced && this.#deps.clock.monotonicMs() - this.#startedMs > WAIT_MS;
    const clusterId = this.#running?.member.state.membership.clusterId;
    const waiting = [...this.gate.waitingHeads]
      .flatMap(
        ([{ remoteAddress = "" }, head]) => callingObserverIn(head, plainAddress(remoteAddress), clusterId) ?? [],
      )
      .sort((a, b) => b.appliedIndex - a.appliedIndex);
    const waitingObservers = [...new Map(waiting.map((each) => [each.id, each])).values()].slice(
      0,
      WAITING_REPORTED_MAX,
    );
    return {
      ...(isOverdue && { registryProblem: { state: "unsynced" } }),
      ...(waiting.length > 0 && { waitingObservers }),
    };
  }

  #members(): RegistryMember[] {
    if (this.#running === null) return [];
    const { member } = this.#running;
    return member.state.membership.members().map(({ id, name, peerUrls, isLearner }) => ({
      id: idText(id),
      name,
      peerUrls,
      isVoter: !isLearner,
      activeSinceMs: id === member.id ? 0 : member.network.activeSinceMs(id),
    }));
  }

  #admittedObservers(): RegistryObserver[] {
    const sender = this.#running?.member.replicationSender;
    if (sender === undefined) return [];
    const all = [
      ...sender.observers.map(({ id, name }) => ({ id: idText(id), name, isConnected: true })),
      ...sender.disconnected
        .filter(({ isLeaving }) => !isLeaving)
        .map(({ id, name }) => ({ id: idText(id), name, isConnected: false })),
    ];
    return all.flatMap((observer) => {
      const stream = this.#observers.get(observer.id);
      if (stream !== undefined && this.verdict(stream.presented) !== null) return [];
      return { ...observer, isUnsupported: stream?.isUnsupported === true };
    });
  }

  #fetch(source: RegistryMember, request: RegistryRequest, signal?: AbortSignal): Promise<FetchOutcome> {
    const { member, client } = this.#running!;
    return fetchRegistry(client.http, source, {
      ...request,
      clusterId: idText(member.state.membership.clusterId),
      selfId: idText(member.id),
      timeoutMs: member.requestTimeoutMs,
      signal,
      responded: (socket) => {
        const presented = this.gate.presentedOn(socket);
        if (presented === undefined) return;
        this.#see(presented, { memberId: source.id, name: source.name });
        for (const listener of this.#dialedListeners) listener(source.id, presented.key);
      },
    });
  }

  #observes(headers: ReceivedHeaders, presented: Presented): void {
    const id = headerOf(headers, "x-server-from").slice(0, 16);
    this.#observers.delete(id);
    this.#observers.set(id, { presented, isUnsupported: !(ENFORCES_HEADER in headers), isNamed: false });
    if (this.#observers.size > OBSERVERS_MAX) this.#observers.delete(this.#observers.keys().next().value!);
    this.#hasUnnamedObservers = true;
  }

  /** Records the names of new observers. An observer says its name only after its replication stream has opened. */
  #nameObservers({ replicationSender }: Member): void {
    if (!this.#hasUnnamedObservers) return;
    for (const { id, name } of [...replicationSender.disconnected, ...replicationSender.observers]) {
      const observer = this.#observers.get(idText(id));
      if (observer === undefined || observer.isNamed || this.#seen.size >= SEEN_MAX) continue;
      observer.isNamed = true;
      this.#see(observer.presented, { name });
    }
    this.#hasUnnamedObservers = [...this.#observers.values()].some(({ isNamed }) => !isNamed);
  }

  #see(presented: Presented, facts: HolderFacts): void {
    // No member merges an observer's registry, so an observer's records would serve nobody.
    if (this.#running?.member.upstream !== null) return;
    const id = recordIdOf(presented);
    const isKnown = this.service.current.find(presented.kind, id)?.serial === presented.serial;
    if ((isKnown && facts.name === undefined) || (this.#seen.size >= SEEN_MAX && !this.#seen.has(id))) return;
    this.#seen.set(id, { presented, facts: { ...this.#seen.get(id)?.facts, ...facts, isDiscovered: true } });
  }

  #recordSeen(): void {
    const nowMs = this.#deps.clock.wallMs();
    const issued = [...this.#seen.values()].flatMap(
      ({ presented, facts }): Issued | [] => recordFor(this.service.current, presented, facts, nowMs) ?? [],
    );
    this.#seen.clear();
    if (issued.length > 0) this.service.record(Registry.EMPTY.with({ issued }));
  }
}
