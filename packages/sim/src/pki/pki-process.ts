/**
 * What a member's and an observer's process have in common with the built-in CA: the production registry service, the check of
 * certificates that stands in for server/src/pki/registry-gate.ts, and requests to the members' peer ports.
 */
import { type HolderFacts, recordFor } from "@quorate/lifecycle/pki/issuance-records";
import { Registry } from "@quorate/lifecycle/pki/registry";
import {
  type FetchOutcome,
  HOLD_MS,
  type RegistryCluster,
  type RegistryMember,
  type RegistryRequest,
} from "@quorate/lifecycle/pki/registry-deps";
import { RegistryService } from "@quorate/lifecycle/pki/registry-service";
import { admitRotations } from "@quorate/lifecycle/pki/rotation-admission";
import { verdictOf } from "@quorate/lifecycle/pki/verdict";
import { FAKE_VERIFIER } from "@quorate/lifecycle/testing/fake-ca";
import { Intervals, type Log, silentLog, type Timers } from "@quorate/platform";
import type { NodeId } from "@quorate/raft";
import type { SimProcess } from "../cluster/process.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import type { AuthorityDirectory } from "./authority-directory.ts";
import { anchorOf, type Certificate, presentedAs, randomHex } from "./certificates.ts";

/** The machine of a member or observer. It outlives its processes. */
export interface Host {
  readonly name: string;
  /** Its ID on the simulated network. */
  readonly id: NodeId;
  readonly files: AuthorityDirectory;
  /** Null while no process runs, and always without the built-in CA. */
  readonly running: PkiProcess | null;
  /** The process whose peer port is open, or null. */
  readonly process: SimProcess | null;
  /** Terminates the process, if one runs, and starts the next after `downMs`. */
  end(how: "crash" | "kill", downMs: number): void;
}

/** The sender of a request to a peer port. */
export interface PeerCaller {
  readonly id: NodeId;
  readonly process: SimProcess;
  readonly certificate: Certificate;
  /** Returns why the caller rejects the responder's certificate, or null. */
  rejectionOf(certificate: Certificate): string | null;
}

/** The routes of a member's peer port. Each responds with null if the connection is refused. */
export interface PeerRoutes {
  readonly certificate: Certificate;
  /** Calls `respond` at most once. Call the result if the caller goes away. */
  registry(from: PkiProcess, to: string, request: RegistryRequest, respond: Respond<FetchOutcome>): () => void;
  caKey(caller: Certificate, ca: string): string | null;
  /** Issues an observer's certificate. `proof` is a join token or its current certificate. */
  certifyObserver(proof: Certificate, key: string, address: string): Certificate | null;
}

export type Respond<Response> = (response: Response | null) => void;

export interface PeerNetwork {
  readonly sim: SimRun;
  /** Resolves with null after a failure, a timeout or an abort. Never settles if the caller's process exits. */
  call<Response>(
    from: PeerCaller,
    url: string,
    handle: (routes: PeerRoutes, respond: Respond<Response>) => unknown,
    options?: { readonly holdMs: number; readonly signal: AbortSignal | undefined },
  ): Promise<Response | null>;
  /** Called whenever the verdicts of a process may have changed. */
  changed(process: PkiProcess): void;
}

export abstract class PkiProcess implements PeerCaller, RegistryCluster {
  readonly host: Host;
  readonly id: NodeId;
  readonly process: SimProcess;
  readonly service: RegistryService;
  readonly startedMs: number;
  /** The members to which a Raft or replication stream is open, and since when. */
  readonly links: Map<PkiProcess, number> = new Map();
  /** True if the process runs the last release, which has no registry. Its service never starts. */
  readonly isLastRelease: boolean;
  protected readonly network: PeerNetwork;
  protected readonly intervals: Intervals;
  protected readonly log: Log;
  /** The verdicts so far, for as long as the state that decides them stays the same. */
  #verdicts: { registry: Registry; cas: readonly string[]; known: Map<Certificate, string | null> } | null = null;

  constructor(network: PeerNetwork, host: Host, process: SimProcess, isLastRelease: boolean) {
    const { time, trace, prngs } = network.sim;
    this.network = network;
    this.host = host;
    this.id = host.id;
    this.process = process;
    this.isLastRelease = isLastRelease;
    this.startedMs = time.nowMs;
    host.files.dropCache();
    const thenContinue = (run: () => void) => (): void => {
      time.wantMicrotasks();
      run();
    };
    const timers: Timers = {
      after: (delayMs, fire) => process.after(delayMs, thenContinue(fire)),
      nextTurn: (run) => process.nextTurn(thenContinue(run)),
    };
    const write = (message: string, fields?: unknown): void =>
      void (process.isEnded || trace.line(host.name, () => `${message} ${JSON.stringify(fields ?? "", errorText)}`));
    this.log = { ...silentLog, info: write, warn: write, error: write };
    this.intervals = new Intervals(timers);
    const ownCa = host.files.trust.issuer;
    this.service = new RegistryService({
      storage: host.files.registryStorage(process, () => new Promise((done) => process.diskDone(thenContinue(done)))),
      cluster: this,
      fetch: (member, request, signal) => this.#fetch(member, request, signal),
      admit: (own, fetched) => ({
        ...fetched,
        rotation: admitRotations(own.rotation, fetched.rotation, ownCa, FAKE_VERIFIER),
      }),
      enforce: () => {
        time.wantMicrotasks();
        if (!process.isEnded) network.changed(this);
      },
      newId: () => randomHex(prngs.get("revocations"), 8),
      clock: process,
      timers,
      log: this.log,
    });
  }

  abstract readonly clusterId: string;
  abstract selfId(): string;
  abstract hasWitness(): boolean;
  abstract members(): readonly RegistryMember[];
  abstract observers(): ReturnType<RegistryCluster["observers"]>;
  /** Called when a member has responded at its peer URL with this certificate. */
  protected abstract dialed(member: RegistryMember, certificate: Certificate): void;

  cas(): readonly string[] {
    return this.host.files.trust.anchors;
  }

  get certificate(): Certificate {
    return this.host.files.certificate;
  }

  get isVoter(): boolean {
    return this.members().some(({ id, isVoter }) => isVoter && id === this.selfId());
  }

  /** Returns why a credential is rejected once the registry is synced, or null if it is admitted. */
  rejectionOf(certificate: Certificate): string | null {
    const [registry, cas] = [this.service.current, this.cas()];
    if (this.#verdicts?.registry !== registry || this.#verdicts.cas !== cas)
      this.#verdicts = { registry, cas, known: new Map() };
    const { known } = this.#verdicts;
    if (!known.has(certificate)) {
      const ca = anchorOf(certificate, cas);
      known.set(certificate, ca === null ? "its CA is unknown" : verdictOf(registry, presentedAs(certificate, ca)));
    }
    return known.get(certificate) as string | null;
  }

  /** Records a certificate that this process has issued or seen. */
  record(certificate: Certificate, facts: HolderFacts): void {
    const { service, process, isLastRelease } = this;
    const ca = anchorOf(certificate, this.cas());
    const issued = ca && recordFor(service.current, presentedAs(certificate, ca), facts, process.wallMs());
    if (issued && !isLastRelease) service.record(Registry.EMPTY.with({ issued: [issued] }));
  }

  /** Returns since when a stream to the member with this ID is open; null if none is. */
  protected linkedSinceMs(id: string): number | null {
    for (const [other, sinceMs] of this.links) if (other.selfId() === id && !other.process.isEnded) return sinceMs;
    return null;
  }

  async #fetch(member: RegistryMember, request: RegistryRequest, signal?: AbortSignal): Promise<FetchOutcome> {
    const response = await this.network.call<readonly [FetchOutcome, Certificate]>(
      this,
      member.peerUrls[0]!,
      (routes, respond) =>
        routes.registry(this, member.id, request, (outcome) => respond(outcome && [outcome, routes.certificate])),
      { holdMs: request.waits ? HOLD_MS : 0, signal },
    );
    if (response === null) return { kind: "unreachable" };
    this.dialed(member, response[1]);
    return response[0];
  }
}

function errorText(_name: string, value: unknown): unknown {
  return value instanceof Error ? value.message : value;
}
