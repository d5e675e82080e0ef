/**
 * The built-in CA in a simulated member's process: the production rotation controller and its admin, and the routes of the
 * peer port. It stands in for server/src/pki/registry-controller.ts and member-rotation.ts. The member list comes from Raft.
 */
import { KeyFetcher } from "@quorate/lifecycle/pki/key-handover";
import { MemberKeys } from "@quorate/lifecycle/pki/member-keys";
import type {
  FetchOutcome,
  RegistryMember,
  RegistryObserver,
  RegistryRequest,
} from "@quorate/lifecycle/pki/registry-deps";
import { nextExpiryMs } from "@quorate/lifecycle/pki/renewal";
import { renewalVerdict } from "@quorate/lifecycle/pki/rotation";
import { RotationAdmin } from "@quorate/lifecycle/pki/rotation-admin";
import {
  type CaSigner,
  ROTATION_TICK_MS,
  RotationController,
  type RotationHost,
} from "@quorate/lifecycle/pki/rotation-controller";
import { observerIssuedAfter } from "@quorate/lifecycle/pki/verdict";
import { fakeCa } from "@quorate/lifecycle/testing/fake-ca";
import type { Member } from "@quorate/member/testing";
import { idText } from "@quorate/membership";
import type { MemberServer } from "../lifecycle/member-server.ts";
import { type Certificate, presentedAs, type Subject, signed } from "./certificates.ts";
import { type Host, type PeerNetwork, type PeerRoutes, PkiProcess, type Respond } from "./pki-process.ts";

/** The events of a member that concern CA keys. */
export interface KeyEvents {
  readonly signer: CaSigner;
  keySaved(member: MemberPki, ca: string): void;
  /** Called when the member's files make `ca` the issuing CA. */
  issues(member: MemberPki, ca: string): void;
}

export class MemberPki extends PkiProcess implements PeerRoutes {
  readonly clusterId: string;
  readonly member: Member;
  readonly admin: RotationAdmin;
  readonly #controller: RotationController;
  readonly #keys: MemberKeys;
  readonly #rotationHost: RotationHost;
  readonly #keyFetcher: KeyFetcher;
  /** The member names under which this process has recorded certificates. */
  readonly #dialed = new Map<Certificate, string>();
  #isFetchingKey = false;
  /** The processes of the observers that replicate from this member. */
  readonly downstream: Set<PkiProcess> = new Set();

  constructor(network: PeerNetwork, host: Host, server: MemberServer, isLastRelease: boolean, events: KeyEvents) {
    super(network, host, server.process, isLastRelease);
    const { member, process, clusterId } = server;
    const { files } = host;
    this.member = member;
    this.clusterId = clusterId;
    this.#keys = new MemberKeys(files.keysFile(process));
    this.#rotationHost = {
      id: this.selfId(),
      key: files.certificate.key,
      clusterId,
      members: () => this.members().map((each) => ({ ...each, isLearner: !each.isVoter })),
      isRemoved: (id) => member.state.membership.isRemoved(BigInt(`0x${id}`)),
      isConnected: (id) => id === this.selfId() || this.linkedSinceMs(id) !== null,
    };
    const installed = (): void => {
      events.issues(this, files.trust.issuer);
      this.#reissue();
    };
    const deps = {
      registry: this.service,
      host: this.#rotationHost,
      store: files.caStore(process, installed, (ca) => events.keySaved(this, ca)),
      signer: events.signer,
      keys: this.#keys,
      clock: process,
      log: this.log,
    };
    this.#controller = new RotationController({ ...deps, fetchKey: (urls, ca) => this.#fetchKey(urls, ca) });
    this.#keyFetcher = new KeyFetcher({
      host: this.#rotationHost,
      issuer: () => files.trust.issuer,
      fetchKey: (urls, ca) => this.#fetchKey(urls, ca),
    });
    this.admin = new RotationAdmin(this.#controller, {
      ...deps,
      issuer: () => ({ fingerprint: files.trust.issuer, certificate: fakeCa(files.trust.issuer).certificate }),
    });
  }

  start(): void {
    if (this.certificate.hosts[0] !== this.host.name) this.#reissue();
    this.intervals.every(ROTATION_TICK_MS, () => void this.#fetchIssuersKey());
    if (this.isLastRelease) return;
    const tick = (): void => {
      if (this.process.isEnded || this.#rotationHost.isRemoved(this.selfId())) this.#controller.stop();
      this.#controller.tick();
    };
    this.service.onChange(tick);
    this.intervals.every(ROTATION_TICK_MS, tick);
    this.service.start();
  }

  /** True if the join service would handle a request. */
  get canSign(): boolean {
    const { keys, trust } = this.host.files;
    return keys.includes(trust.issuer) && (this.isLastRelease || this.service.isSynced);
  }

  hasWitness(): boolean {
    return this.member.state.membership.witness !== null;
  }

  selfId(): string {
    return idText(this.member.id);
  }

  members(): RegistryMember[] {
    return this.member.state.membership.members().map(({ id, name, peerUrls, isLearner }) => ({
      id: idText(id),
      name,
      peerUrls,
      isVoter: !isLearner,
      activeSinceMs: id === this.member.id ? 0 : this.linkedSinceMs(idText(id)),
    }));
  }

  observers(): RegistryObserver[] {
    return [...this.downstream]
      .filter(({ certificate }) => this.rejectionOf(certificate) === null)
      .map((each) => ({
        id: each.selfId(),
        name: each.host.name,
        isConnected: each.links.has(this),
        isUnsupported: false,
      }));
  }

  /** Signs with the issuing CA's key. Requires {@link canSign}. */
  sign(subject: Subject): Certificate {
    const { issuer, chain } = this.host.files.trust;
    return signed({ ...subject, chain }, issuer, this.network.sim.prngs.get("serial numbers"));
  }

  registry(from: PkiProcess, to: string, request: RegistryRequest, respond: Respond<FetchOutcome>): () => void {
    const { certificate } = from;
    const isObserver = certificate.kind !== "member";
    const why = this.rejectionOf(certificate);
    if (why !== null) respond(isObserver ? { kind: "rejected", why } : null);
    else if (this.isLastRelease) respond({ kind: "unsupported" });
    else if (from.clusterId !== this.clusterId || to !== this.selfId()) respond(null);
    else if (isObserver && !this.service.isSynced) respond(null);
    else {
      if (isObserver) this.record(certificate, { isDiscovered: true });
      // The gate closes a connection as soon as it rejects the certificate with which that was opened.
      return this.service.answer({ id: from.selfId(), isObserver }, request, (response) =>
        respond(this.rejectionOf(certificate) === null ? response : null),
      );
    }
    return () => {};
  }

  caKey(caller: Certificate, ca: string): string | null {
    const { keys, trust } = this.host.files;
    const isVoter = this.members().some((each) => each.isVoter && each.peerUrls[0]!.includes(`/${caller.hosts[0]}:`));
    if (caller.kind !== "member" || !isVoter || this.rejectionOf(caller) !== null) return null;
    if (this.isLastRelease) return keys.includes(ca) ? fakeCa(ca).key : null;
    const signer = trust.anchors.find((each) => each === caller.signer) ?? null;
    return this.#controller.keyFor(ca, { signer, key: caller.key });
  }

  certifyObserver(proof: Certificate, key: string, address: string): Certificate | null {
    const { issuer, anchors } = this.host.files.trust;
    const { current } = this.service;
    if (!this.canSign || this.rejectionOf(proof) !== null) return null;
    const isProven =
      proof.kind === "observerToken"
        ? proof.signer === issuer
        : anchors.includes(proof.signer) && renewalVerdict(current.rotation, presentedAs(proof), issuer) === null;
    if (!isProven) return null;
    const previous = proof.kind === "observer" ? { notBeforeMs: 0, notAfterMs: proof.expiresAtMs } : null;
    const expiresAtMs = nextExpiryMs(previous, this.process.wallMs());
    const issuedAfter = observerIssuedAfter(current, address, previous === null ? null : presentedAs(proof));
    const certificate = this.sign({ kind: "observer", key, hosts: [address], issuedAfter, expiresAtMs });
    if (this.rejectionOf(certificate) !== null) return null;
    this.record(certificate, {});
    return certificate;
  }

  protected dialed({ id, name }: RegistryMember, certificate: Certificate): void {
    // The server records once for each connection.
    const isRecorded = this.#dialed.get(certificate) === name && this.service.current.find("member", certificate.key);
    if (!isRecorded) this.record(certificate, { memberId: id, name, isDiscovered: true });
    this.#dialed.set(certificate, name);
    this.#keys.record(id, certificate.key, this.#rotationHost.isRemoved);
  }

  #reissue(): void {
    const { files, name } = this.host;
    const { certificate, trust, keys } = files;
    const isCurrent = certificate.signer === trust.issuer && `${certificate.chain}` === `${trust.chain}`;
    if ((isCurrent && certificate.hosts[0] === name) || !keys.includes(trust.issuer)) return;
    files.accept(this.sign({ ...certificate, hosts: [name] }), this.process);
  }

  async #fetchKey(urls: readonly string[], ca: string): Promise<string | null> {
    for (const url of urls) {
      const { certificate } = this;
      const key = await this.network.call<string>(this, url, (routes, respond) =>
        respond(routes.caKey(certificate, ca)),
      );
      if (key !== null) return key;
    }
    return null;
  }

  /** Fetches the CA key of a cluster that has never been rotated, as a new voter does. */
  async #fetchIssuersKey(): Promise<void> {
    const { files } = this.host;
    if (this.#isFetchingKey || files.keys.length > 0 || this.#controller.succession !== null) return;
    this.#isFetchingKey = true;
    if ((await this.#keyFetcher.attempt()) !== null) files.becomeVoter(this.process);
    this.#isFetchingKey = false;
  }
}
