/**
 * The processes of members and observers with the built-in CA. They run the production admission, files and rotation,
 * and supply what TLS and HTTP do on a real machine: verifying chains, signing, and carrying requests. An observer holds
 * no data: its replication stream is a link to one voter, from which it copies the member list.
 */
import { Admission, rejectionOf } from "@quorate/lifecycle/pki/admission";
import { CaInstaller } from "@quorate/lifecycle/pki/ca-installer";
import { formerCasOf } from "@quorate/lifecycle/pki/ca-trust";
import { KeyFetcher } from "@quorate/lifecycle/pki/key-handover";
import { MemberCa } from "@quorate/lifecycle/pki/member-ca";
import { peerRoleOf } from "@quorate/lifecycle/pki/peer-role";
import {
  type FetchOutcome,
  HOLD_MS,
  type RegistryMember,
  type RegistryObserver,
  type RegistryRequest,
} from "@quorate/lifecycle/pki/registry-deps";
import { nextExpiryMs } from "@quorate/lifecycle/pki/renewal";
import { ROTATION_TICK_MS } from "@quorate/lifecycle/pki/rotation-controller";
import { observerIssuedAfter } from "@quorate/lifecycle/pki/verdict";
import { fakeCa } from "@quorate/lifecycle/testing/fake-ca";
import type { Member } from "@quorate/member/testing";
import { silentLog, type Timers } from "@quorate/platform";
import type { NodeId } from "@quorate/raft";
import type { SimProcess } from "../cluster/process.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import type { MemberServer } from "../lifecycle/member-server.ts";
import { type Certificate, chainOf, presentedAs, type Subject, signed } from "./certificates.ts";
import type { MachineFiles } from "./machine-files.ts";

/** The machine of a member or observer. It outlives its processes. */
export interface Host {
  readonly name: string;
  /** Its ID on the simulated network. */
  readonly id: NodeId;
  readonly files: MachineFiles;
  /** Null while no process runs, and always without the built-in CA. */
  readonly running: PkiProcess | null;
  /** The process whose peer port is open, or null. */
  readonly process: SimProcess | null;
  /** Terminates the process, if one runs, and starts the next after `downMs`. */
  end(how: "crash" | "kill", downMs: number): void;
}

/** Gets null if the connection is refused. */
export type Respond<Response> = (response: Response | null) => void;

/** The sender of a request to a peer port. */
export type PeerCaller = Pick<PkiProcess, "process" | "certificate" | "admits"> & { readonly host: Pick<Host, "id"> };

/** pki-cluster.ts documents the members. */
export interface PeerNetwork {
  readonly sim: SimRun;
  readonly rotations: { keySaved(host: Host, ca: string): void; issues(member: MemberPki): void };
  call<Response>(
    from: PeerCaller,
    url: string,
    handle: (to: MemberPki, respond: Respond<Response>) => unknown,
    options?: { readonly holdMs: number; readonly signal: AbortSignal | undefined },
  ): Promise<Response | null>;
  onChanged(process: PkiProcess): void;
  onShown(process: PkiProcess, chain: readonly string[]): void;
}

export abstract class PkiProcess extends Admission {
  readonly host: Host;
  readonly process: SimProcess;
  readonly startedMs: number;
  /** The members to which a Raft or replication stream is open, and since when. */
  readonly links: Map<PkiProcess, number> = new Map();
  clusterId = "";
  protected readonly cluster: PeerNetwork;
  /** The verdicts so far, for as long as the state that decides them stays the same. */
  #memo: { inputs: unknown[]; anchors: string[]; verdicts: Map<Certificate, string | null> } | null = null;

  constructor(cluster: PeerNetwork, host: Host, process: SimProcess) {
    const { time, trace } = cluster.sim;
    const thenContinue = (run: () => void) => (): void => {
      time.wantMicrotasks();
      run();
    };
    const timers: Timers = {
      after: (delayMs, fire) => process.after(delayMs, thenContinue(fire)),
      nextTurn: (run) => process.nextTurn(thenContinue(run)),
    };
    const errorText = (_name: string, value: unknown): unknown => (value instanceof Error ? value.message : value);
    const write = (message: string, fields?: unknown): void =>
      void (process.isEnded || trace.line(host.name, () => `${message} ${JSON.stringify(fields ?? "", errorText)}`));
    const log = { ...silentLog, info: write, warn: write, error: write };
    const diskDone = (): Promise<void> => new Promise((done) => process.diskDone(thenContinue(done)));
    super(host.files.openIn(process, diskDone, log), { clock: process, timers, log });
    this.cluster = cluster;
    this.host = host;
    this.process = process;
    this.startedMs = time.nowMs;
    host.files.dropCache();
  }

  get certificate(): Certificate {
    return this.host.files.certificate;
  }

  get isVoter(): boolean {
    return this.members().some(({ id, isVoter }) => isVoter && id === this.selfId());
  }

  /** The CAs against which chains are verified. */
  get anchors(): readonly string[] {
    const [registry, view] = [this.service.current, this.host.files.view];
    if (this.#memo?.inputs[0] !== registry || this.#memo.inputs[1] !== view) {
      const former = formerCasOf(registry.rotation, this.ownCa).flatMap(this.files.crypto.casIn);
      const anchors = [...view.anchors, ...former.map(({ fingerprint }) => fingerprint)];
      this.#memo = { inputs: [registry, view], anchors, verdicts: new Map() };
    }
    return this.#memo.anchors;
  }

  /** Returns why a credential is rejected once the registry is synced, or null if it is admitted. Has no effect. */
  rejectionOf(certificate: Certificate): string | null {
    const { anchors } = this;
    const { verdicts } = this.#memo!;
    if (!verdicts.has(certificate)) {
      const ca = chainOf(certificate, anchors).at(-1);
      verdicts.set(certificate, ca === undefined ? "its CA is unknown" : this.verdict(presentedAs(certificate, ca)));
    }
    return verdicts.get(certificate) as string | null;
  }

  /** Like {@link rejectionOf}, for the handshake of a connection. */
  admits(certificate: Certificate): boolean {
    const chain = certificate.chain.length === 0 ? [] : chainOf(certificate, this.anchors);
    if (chain.length > 1) {
      this.cluster.sim.time.wantMicrotasks();
      this.cluster.onShown(this, chain);
      this.crossSigned(chain);
    }
    return this.rejectionOf(certificate) === null;
  }

  protected enforce(): void {
    this.cluster.sim.time.wantMicrotasks();
    if (!this.process.isEnded) this.cluster.onChanged(this);
  }

  protected override activeSinceMs(id: bigint): number | null {
    for (const [other, sinceMs] of this.links) if (other.running?.id === id && !other.process.isEnded) return sinceMs;
    return null;
  }

  protected async fetch(member: RegistryMember, request: RegistryRequest, signal?: AbortSignal): Promise<FetchOutcome> {
    const response = await this.cluster.call<readonly [FetchOutcome, Certificate]>(
      this,
      member.peerUrls[0]!,
      (to, respond) =>
        to.serveRegistry(this, member.id, request, (outcome) => respond(outcome && [outcome, to.certificate])),
      { holdMs: request.waits ? HOLD_MS : 0, signal },
    );
    if (response === null) return { kind: "unreachable" };
    this.dialed(member, presentedAs(response[1], chainOf(response[1], this.anchors).at(-1)));
    return response[0];
  }

  /** Runs a write that nothing awaits, during which the process may crash. */
  protected unlessEnded(write: () => void): void {
    try {
      write();
    } catch (error) {
      if (!this.process.isEnded) throw error;
    }
  }

  protected store(renewed: Certificate): void {
    this.unlessEnded(() => this.files.acceptRenewal(JSON.stringify(renewed), fakeCa(renewed.signer).certificate));
  }
}

export class MemberPki extends PkiProcess {
  readonly member: Member;
  readonly ca: MemberCa;
  /** The processes of the observers that replicate from this member. */
  readonly downstream: Set<PkiProcess> = new Set();

  constructor(cluster: PeerNetwork, host: Host, { member, process, clusterId }: MemberServer) {
    super(cluster, host, process);
    this.member = this.running = member;
    this.clusterId = clusterId;
    const fetchKey = async (urls: readonly string[], ca: string): Promise<string | null> => {
      for (const url of urls) {
        const { certificate } = this;
        const key = await cluster.call<string>(this, url, (to, respond) => respond(to.caKey(certificate, ca)));
        if (key !== null) return key;
      }
      return null;
    };
    const installed = (): void => {
      cluster.rotations.issues(this);
      this.#reissue();
    };
    this.ca = new MemberCa(member, this, this.certificate.key, { fetchKey, installed });
    const { saveKey } = this.files;
    this.files.saveKey = (ca, key) => {
      saveKey.call(this.files, ca, key);
      cluster.rotations.keySaved(host, ca);
    };
    const fetcher = new KeyFetcher({ host: this.ca.host, issuer: () => host.files.view.issuer, fetchKey });
    const becomeVoter = async (): Promise<void> => {
      const key = host.files.view.keys.length > 0 || this.ca.controller.succession ? null : await fetcher.attempt();
      if (key !== null) this.unlessEnded(() => this.files.becomeVoter(key));
      this.deps.timers.after(ROTATION_TICK_MS, () => void becomeVoter());
    };
    this.deps.timers.after(ROTATION_TICK_MS, () => void becomeVoter());
  }

  start(): void {
    if (this.certificate.hosts[0] !== this.host.name) this.#reissue();
    this.ca.start(this.intervals);
    this.startRegistry();
  }

  /** True if the join service would handle a request. */
  get canSign(): boolean {
    const { keys, issuer } = this.host.files.view;
    return keys.includes(issuer) && this.service.isSynced;
  }

  observers(): RegistryObserver[] {
    return [...this.downstream]
      .filter(({ certificate }) => this.rejectionOf(certificate) === null)
      .map((each) => ({
        id: each.selfId(),
        name: each.host.name,
        isConnected: each.links.has(this),
      }));
  }

  /** Signs with the issuing CA's key. Requires {@link canSign}. */
  sign(subject: Subject): Certificate {
    const chain = [this.files.crossChainPem ?? []].flat().flatMap(this.files.crypto.casIn);
    const fields = { ...subject, chain: chain.map(({ certificate }) => certificate) };
    return signed(fields, this.files.issuer(), this.cluster.sim.prngs.get("serial numbers"));
  }

  /** Calls `respond` at most once. Call the result if the caller goes away. */
  serveRegistry(from: PkiProcess, to: string, request: RegistryRequest, respond: Respond<FetchOutcome>): unknown {
    const { certificate } = from;
    const isObserver = certificate.kind !== "member";
    if (!this.admits(certificate)) return respond(isObserver ? { kind: "rejected", why: "revoked" } : null);
    const presented = presentedAs(certificate, chainOf(certificate, this.anchors).at(-1));
    const isForOther = from.clusterId !== this.clusterId || to !== this.selfId();
    if (isForOther || rejectionOf(this, presented, "all but members") !== null) return respond(null);
    this.see(presented, {});
    // The gate closes a connection as soon as it rejects the certificate with which that was opened.
    return this.service.answer({ id: from.selfId(), isObserver }, request, (response) =>
      respond(this.rejectionOf(certificate) === null ? response : null),
    );
  }

  caKey(caller: Certificate, ca: string): string | null {
    const shown = { isObserver: caller.kind !== "member", isFor: (host: string) => caller.hosts.includes(host) };
    if (!this.admits(caller) || peerRoleOf(shown, this.member.state.membership.voters()) !== "voter") return null;
    return this.ca.controller.keyFor(ca, { signer: this.files.signerOf(JSON.stringify(caller)), key: caller.key });
  }

  /** Issues an observer's certificate. `proof` is a join token or its current certificate. */
  certifyObserver(proof: Certificate, key: string, address: string): Certificate | null {
    if (!this.canSign || this.files.signerOf(JSON.stringify(proof)) === null) return null;
    const previous = proof.kind === "observer" ? presentedAs(proof) : null;
    const isValidToken = proof.signer === this.files.issuer() && this.rejectionOf(proof) === null;
    if (previous === null ? !isValidToken : this.checkRenewal(previous) !== null) return null;
    const expiresAtMs = nextExpiryMs(
      previous && { notBeforeMs: 0, notAfterMs: proof.expiresAtMs },
      this.process.wallMs(),
    );
    const issuedAfter = observerIssuedAfter(this.service.current, address, previous);
    const certificate = this.sign({ kind: "observer", key, hosts: [address], issuedAfter, expiresAtMs });
    return this.admitIssued(presentedAs(certificate), previous ? null : proof.serial) === null ? certificate : null;
  }

  #reissue(): void {
    const { certificate, issuer, keys } = this.host.files.view;
    const isCurrent = certificate.signer === issuer && certificate.chain.join("") === (this.files.crossChainPem ?? "");
    if ((isCurrent && certificate.hosts[0] === this.host.name) || !keys.includes(issuer)) return;
    this.store(this.sign({ ...certificate, hosts: [this.host.name] }));
  }
}

export class ObserverPki extends PkiProcess {
  #members: readonly RegistryMember[] = [];
  #hasWitness = false;
  #isRenewing = false;

  start(): void {
    const installer = new CaInstaller(this.files, () => {}, this.deps.log);
    const install = (): boolean => installer.install(this.service.current.rotation);
    this.service.onChange(install);
    this.intervals.every(ROTATION_TICK_MS, () => {
      if (install() && this.certificate.signer !== this.host.files.view.issuer) void this.renew();
    });
    this.startRegistry();
  }

  /** Copies the member list of the upstream member, which has caught up with its cluster. */
  follow(upstream: MemberPki): void {
    this.#members = upstream.members();
    this.#hasWitness = upstream.hasWitness();
    this.clusterId = upstream.clusterId;
    upstream.downstream.add(this);
    this.service.caughtUp();
  }

  /** Asks one voter for a new certificate. */
  async renew(): Promise<void> {
    const { sim } = this.cluster;
    const { certificate, host } = this;
    const voter = sim.prngs.get("renewals").pickIfAny(this.#members.filter(({ isVoter }) => isVoter));
    if (this.#isRenewing || voter === null) return;
    this.#isRenewing = true;
    const renewed = await this.cluster.call<Certificate>(this, voter.peerUrls[0]!, (to, respond) =>
      respond(to.certifyObserver(certificate, certificate.key, certificate.hosts[0]!)),
    );
    this.#isRenewing = false;
    // A voter at another step of a rotation signs with another CA than the one that issues here.
    if (renewed === null || this.files.cas.findIndex(({ fingerprint }) => fingerprint === renewed.signer) > 0) return;
    sim.trace.line(host.name, () => `is renewed by CA ${renewed.signer}`);
    sim.count("observersRenewed");
    this.store(renewed);
  }

  override hasWitness(): boolean {
    return this.#hasWitness;
  }

  override selfId(): string {
    return this.host.id.toString(16);
  }

  override members(): RegistryMember[] {
    return this.#members.map((each) => ({ ...each, activeSinceMs: this.activeSinceMs(BigInt(`0x${each.id}`)) }));
  }

  observers(): [] {
    return [];
  }
}
