/**
 * Checks which credentials the members and observers admit. It asks each process about every credential of the run,
 * whenever that process's registry changes, and periodically. What must be admitted or rejected follows only from what
 * the operator has done and was told.
 *
 * A fact is *due* at a process that started after it, or that has been connected to a majority of voters for
 * {@link WITHIN_MS} since.
 */
import type { Registry } from "@quorate/lifecycle/pki/registry";
import { majorityOf } from "@quorate/lifecycle/pki/registry-quorum";
import { Phase, type Rotation, successionOf } from "@quorate/lifecycle/pki/rotation";
import { revocationOf, verdictOf } from "@quorate/lifecycle/pki/verdict";
import { type Certificate, chainOf, describeCertificate, FIRST_CA, presentedAs } from "./certificates.ts";
import type { PkiCluster } from "./pki-cluster.ts";
import type { Host, PkiProcess } from "./pki-process.ts";

export class Credential {
  /** True if a revocation that was attempted may cover it. */
  mayBeRevoked = false;
  /** When a revocation that covers it was first acknowledged; null if none has been. */
  revokedMs: number | null = null;
  /** The hosts that the operator was told have confirmed such a revocation. */
  readonly confirmedBy: Set<Host> = new Set();
  /** When it was issued, if it does not list all earlier revocations of its name; otherwise null. */
  supersedesMs: number | null = null;
  /** For what the thief holds: when its voter was removed. Null for all other credentials. */
  stolenMs: number | null = null;
  /** True for a client certificate that was issued before a recovery which could not read most voters. */
  precedesRecovery = false;
  readonly #source: Certificate | Host;

  /** The credential of a host is whatever certificate it has at the moment. */
  constructor(source: Certificate | Host) {
    this.#source = source;
  }

  get certificate(): Certificate {
    return "files" in this.#source ? this.#source.files.certificate : this.#source;
  }
}

const WITHIN_MS = 2000;
const CHECK_EVERY_MS = 250;

export class CredentialOracle {
  readonly credentials: Credential[] = [];
  /** Each attempt to revoke a client name or an observer address. */
  readonly nameRevocations: { readonly value: string; readonly confirmedBy: Set<Host> }[] = [];
  /** When a process was first shown the certificate of a lost CA, and which of its own CAs has signed that. */
  readonly #shownTo = new WeakMap<PkiProcess, { sinceMs: number; readonly ca: string }>();
  readonly #cluster: PkiCluster;
  readonly #ofHosts = new Map<Host, Credential>();
  /** When each process was last seen with a lost registry or a full disk, with which it passes nothing on. */
  readonly #impairedMs = new WeakMap<PkiProcess, number>();
  /** The processes that could not learn all facts at their start, such as those of a cluster that a recovery has replaced. */
  readonly #knownUntilMs = new WeakMap<PkiProcess, number>();

  constructor(cluster: PkiCluster) {
    this.#cluster = cluster;
    cluster.onChanged = (process) => this.#check(process);
    cluster.onShown = (at, chain) => {
      if (this.#shownTo.has(at) || cluster.rotations.cas.get(chain.at(-2)!)?.isLost !== true) return;
      this.#shownTo.set(at, { sinceMs: cluster.sim.time.nowMs, ca: chain.at(-1)! });
      cluster.sim.count("lostCasShown");
    };
    const tick = (): void => {
      for (const process of cluster.processes) this.#check(process);
      cluster.deployment.outside.after(CHECK_EVERY_MS, tick);
    };
    tick();
  }

  add(certificate: Certificate): Credential {
    this.credentials.push(new Credential(certificate));
    return this.credentials.at(-1)!;
  }

  /** Returns the credential of a member or observer. */
  of(host: Host): Credential {
    if (!this.#ofHosts.has(host)) this.#ofHosts.set(host, new Credential(host));
    return this.#ofHosts.get(host)!;
  }

  /** Records that the voter `at` has acknowledged a revocation that covers these credentials. */
  acknowledged(at: PkiProcess, covered: readonly Credential[]): void {
    const { time, verdict } = this.#cluster.sim;
    const voters = at.members().filter(({ isVoter }) => isVoter);
    const hosts = voters.map(({ peerUrls }) =>
      this.#cluster.members.find(({ machine }) => machine.url === peerUrls[0]),
    );
    const disks = hosts.map((host) => host?.files.registry.load());
    for (const credential of covered) {
      const presented = presentedAs(credential.certificate);
      // A disk that is gone or corrupt may have had it. A revocation is shed once its credential's CA is dropped.
      const holders = disks.filter((disk) => disk?.loss !== null || revocationOf(disk.registry, presented) !== null);
      if (holders.length < majorityOf(voters.length) && !this.#mayBeRetired(credential.certificate)) {
        const detail = `${holders.length} of ${voters.length} have that of ${describeCertificate(credential.certificate)}`;
        verdict.violate("revocation", "an acknowledged revocation is on the disks of a majority of voters", detail);
      }
      credential.revokedMs ??= time.nowMs;
    }
  }

  /** Takes what the disks that a recovery has reached have stored. Returns true if that lacks an acknowledged revocation. */
  forget(known: Registry, isIncomplete: boolean): boolean {
    const all = [...this.credentials, ...this.#cluster.certified.map((host) => this.of(host))];
    const lost = all.filter((each) => each.revokedMs !== null && !verdictOf(known, presentedAs(each.certificate)));
    for (const each of lost) each.revokedMs = null;
    for (const each of lost.length > 0 ? [...lost, ...this.nameRevocations] : []) each.confirmedBy.clear();
    for (const each of this.credentials) {
      each.precedesRecovery ||= isIncomplete && each.certificate.kind === "client";
      each.mayBeRevoked ||= this.#cluster.rotations.cas.get(each.certificate.signer)?.issuesSinceMs === null;
      // A drop that the recovery has missed may have shed a revocation, which a later certificate then does not list.
      if (each.precedesRecovery && each.supersedesMs !== null)
        each.mayBeRevoked ||= revocationOf(known, presentedAs(each.certificate)) !== null;
    }
    // A certificate lists only the last revocation of its name. If that is forgotten, an earlier one covers it.
    const ids = [...known.revocations.map(({ id }) => id), ...Object.keys(known.rotation?.recoveries ?? {})];
    for (const each of all) each.mayBeRevoked ||= !each.certificate.issuedAfter.every((id) => ids.includes(id));
    for (const each of isIncomplete ? all : []) {
      // Such an earlier revocation ends with the CAs that it names, so it does not stand in for a forgotten one.
      const { signer, kind } = each.certificate;
      if (kind !== "client" || revocationOf(known, presentedAs(each.certificate))?.cas.includes(signer) !== false)
        continue;
      each.revokedMs = null;
      each.confirmedBy.clear();
    }
    return lost.length > 0;
  }

  #check(at: PkiProcess): void {
    const { sim, rotations } = this.#cluster;
    if (at.process.isEnded || this.#cluster.divergedIds.has(at.clusterId)) return;
    const { time, verdict } = sim;
    // A member that the recovery has kept may have heard of a rotation at the last moment.
    for (const ca of rotations.cas.values()) ca.isLost &&= !at.service.current.rotation?.rotations[ca.fingerprint];
    const shown = this.#shownTo.get(at);
    if (shown !== undefined && !at.service.isSynced) shown.sinceMs = time.nowMs;
    if (at.service.loss !== null || at.host.files.isFull) this.#impairedMs.set(at, time.nowMs);
    // A cluster that a recovery has replaced learns nothing more, and neither does an observer that starts in it.
    const replacedMs = this.#cluster.replacedMs.get(at.clusterId) ?? Number.POSITIVE_INFINITY;
    if (replacedMs < at.startedMs)
      this.#knownUntilMs.set(at, Math.min(replacedMs, this.#knownUntilMs.get(at) ?? replacedMs));
    const knownUntilMs = this.#knownUntilMs.get(at) ?? at.startedMs;
    const heardUntilMs = this.#isConnected(at) ? Math.min(replacedMs, time.nowMs - WITHIN_MS) : 0;
    const dueUntilMs = Math.max(knownUntilMs, heardUntilMs);
    const isDue = (ms: number | null | undefined): boolean => typeof ms === "number" && ms < dueUntilMs;
    const all = [
      ...this.#cluster.certified.flatMap((host) => (this.#isUnpinned(host) ? [] : this.of(host))),
      ...this.credentials,
    ];
    for (const credential of all) {
      const { certificate, stolenMs } = credential;
      // Before its registry is synced, a process admits only members.
      if (!at.service.isSynced && (certificate.kind !== "member" || stolenMs !== null)) continue;
      const rejection = at.rejectionOf(certificate);
      const violate = (oracle: "revocation" | "ca-rotation", rule: string): void =>
        void verdict.violate(
          oracle,
          rule,
          `${at.host.name}, ${describeCertificate(certificate)}: ${rejection ?? "admitted"}`,
        );
      const later = this.#cluster.rotations.after(certificate.signer);
      if (rejection === null) {
        if (isDue(credential.revokedMs)) violate("revocation", "an acknowledged revocation is enforced");
        if (credential.confirmedBy.has(at.host))
          violate("revocation", "a host that has confirmed a revocation enforces it");
        if (credential.precedesRecovery && isDue(shown?.sinceMs) && rotations.after(shown!.ca).length === 0)
          violate("ca-rotation", "a cluster that is shown a missed rotation admits no client from before its recovery");
        const isForged = (createdMs: number): boolean => stolenMs !== null && stolenMs < createdMs;
        const { kind } = certificate;
        if (later.some(({ createdMs, droppedMs }) => isDue(droppedMs) && (kind === "client" || isForged(createdMs))))
          violate("ca-rotation", "a dropped CA vouches for no client, and for nothing that its key has forged");
        const isVoided = (createdMs: number): boolean =>
          kind.endsWith("Token") || (kind === "member" && isForged(createdMs));
        if (later.some(({ createdMs, issuesSinceMs }) => isDue(issuesSinceMs) && isVoided(createdMs)))
          violate("ca-rotation", "a replaced CA vouches for no join token and no unpinned member");
      }
      if (credential.mayBeRevoked || stolenMs !== null || this.#mayBeRetired(certificate)) continue;
      const mayMeetNewerCa = replacedMs <= time.nowMs || [...rotations.cas.values()].some(({ isLost }) => isLost);
      if (credential.precedesRecovery && mayMeetNewerCa) continue;
      if (rejection !== null && this.#isOfForgottenCa(at, certificate)) continue;
      const ca = this.#cluster.rotations.cas.get(certificate.signer);
      const isKnown = ca === undefined || certificate.chain.length > 0 || isDue(ca.issuesSinceMs);
      const isAwaited = credential.supersedesMs !== null && !isDue(credential.supersedesMs);
      // A machine that has just joined trusts only the CA of its join token, until it has a registry.
      const isNew =
        !at.service.isSynced && casOf(at.service.current.rotation).length === 0 && !at.anchors.includes(FIRST_CA);
      const mayMissCa = (): boolean => !isDue(ca?.issuesSinceMs) || (!at.service.isSynced && !this.#isConnected(at));
      if (rejection !== null && isKnown && !isAwaited && !isNew && !(isOfUnknownRival(at, certificate) && mayMissCa()))
        violate(later.length > 0 || ca !== undefined ? "ca-rotation" : "revocation", "a valid credential is admitted");
      const isOlder = later.some(({ fingerprint }) => fingerprint === at.certificate.signer);
      if (certificate.kind === "client" && isOlder && chainOf(at.certificate, [certificate.signer]).length === 0)
        violate("ca-rotation", "a client of an old CA can verify every host");
    }
  }

  /** True if a rotation or a drop that was attempted may have made the certificate invalid. */
  #mayBeRetired(certificate: Certificate): boolean {
    const { kind, signer } = certificate;
    const later = this.#cluster.rotations.after(signer);
    if (kind.endsWith("Token")) return later.length > 0;
    const isDroppable = kind === "client" || (kind === "observer" && this.#cluster.rotations.isUnpinned(certificate));
    return isDroppable && later.some(({ isDropRequested }) => isDropRequested);
  }

  /**
   * True for a client certificate of a CA that a later rotation overtook, if every voter on which that CA
   * issued was destroyed before `at` heard of it. Nothing that remains shows that the CA has issued (decision 0016).
   */
  #isOfForgottenCa(at: PkiProcess, { kind, signer }: Certificate): boolean {
    const ca = this.#cluster.rotations.cas.get(signer);
    if (ca === undefined || kind !== "client") return false;
    return (
      at.service.current.rotation?.rotations[signer]?.phase === Phase.Trust &&
      this.#cluster.rotations.after(signer).length > 0 &&
      !this.#cluster.members.some((each) => ca.issuers.has(each))
    );
  }

  /** True if the process has had streams to a majority of voters for {@link WITHIN_MS}, or to such a member. */
  #isConnected(at: PkiProcess): boolean {
    const sinceMs = this.#cluster.sim.time.nowMs - WITHIN_MS;
    const isSource = (each: PkiProcess): boolean =>
      !each.process.isEnded && (this.#impairedMs.get(each) ?? -WITHIN_MS) <= sinceMs;
    const linked = [...at.links].flatMap(([other, ms]) => (ms <= sinceMs && isSource(other) ? other : []));
    if (at.certificate.kind === "observer") return linked.some((each) => this.#isConnected(each));
    const listed = at.members().map(({ id }) => id);
    const voters = [at, ...linked].filter((each) => isSource(each) && listed.includes(each.selfId()) && each.isVoter);
    return voters.length >= majorityOf(Math.max(listed.length, this.#cluster.members.length));
  }

  /** True for a member that a recovery has left out, if either cluster has rotated the CA without the other. */
  #isUnpinned(host: Host): boolean {
    const { rotations } = this.#cluster;
    const { signer } = host.files.certificate;
    const isRotated = rotations.after(signer).length > 0 || rotations.cas.get(signer)?.issuesSinceMs === null;
    return this.#cluster.isLeftOut(host) && isRotated;
  }
}

/**
 * True for the certificate of a member that joined after a rival rotation, if `at` knows only the rotation that lost.
 *
 * To `at`, that certificate comes from an unknown CA that the old key has cross-signed, and has no pinned key. The thief
 * of the old key can forge exactly that, so `at` must reject it until it has pulled the rival from a pinned member.
 */
function isOfUnknownRival(at: PkiProcess, certificate: Certificate): boolean {
  const { rotation } = at.service.current;
  const latest = successionOf(rotation, FIRST_CA)?.latest;
  if (certificate.kind !== "member" || latest?.phase !== Phase.Trust) return false;
  const anchor = chainOf(certificate, at.anchors).at(-1);
  return (
    !casOf(rotation).includes(certificate.signer) &&
    anchor !== undefined &&
    anchor !== latest.fingerprint &&
    !latest.plan.members.some(({ key }) => key === certificate.key)
  );
}

/** Returns the fingerprints of all CAs that the state names, dropped or not. Empty before the first rotation. */
function casOf(state: Rotation | null): string[] {
  const rotations = Object.entries(state?.rotations ?? {});
  return [...new Set(rotations.flatMap(([fingerprint, { plan }]) => [plan.origin.fingerprint, fingerprint]))];
}
