/**
 * Decides whom a member or observer with the built-in CA admits, and records the certificates that it issues or sees.
 * It runs the machine's registry service (registry-service.ts). The server and the simulator extend it with their
 * connections; they have verified each certificate's chain before they ask.
 */
import type { Member } from "@quorate/member";
import { idText } from "@quorate/membership";
import { Intervals, throwIfBroken } from "@quorate/platform";
import type { CaFiles } from "./ca-files.ts";
import { type HolderFacts, makeRoom, recordFor, recordIdOf } from "./issuance-records.ts";
import { Registry } from "./registry.ts";
import type { RegistryCluster, RegistryDeps, RegistryMember, RegistryObserver } from "./registry-deps.ts";
import { RegistryService } from "./registry-service.ts";
import { RegistryRefusal } from "./revocation.ts";
import { missedRotationOf, renewalVerdict } from "./rotation.ts";
import { admitRotations } from "./rotation-admission.ts";
import { type Presented, verdictOf } from "./verdict.ts";

/**
 * Whose connections to a port wait until the registry is synced. Members must not wait on the peer port, because syncing
 * needs them. The metrics port must respond while there is no quorum.
 */
export type GateWait = "all" | "all but members" | "none";

export interface GateRejection {
  /** One sentence for the caller. */
  readonly error: string;
  /** True if it is the verdict on an observer's certificate. */
  readonly isObserver: boolean;
  /** True if this member cannot decide yet, so that another may admit the certificate. Default: false. */
  readonly isTransient?: boolean;
}

export type AdmissionDeps = Pick<RegistryDeps, "clock" | "timers" | "log">;

export const ADMISSION_TICK_MS = 500;
/** The maximum number of certificates that are recorded in one tick. The others are recorded when they are seen again. */
const SEEN_MAX = 256;

/** True if a caller with this certificate is admitted only once the registry is synced. */
export function mustWait(wait: GateWait, { kind }: Presented): boolean {
  return wait === "all" || (wait === "all but members" && kind !== "member");
}

/** Returns why an incoming connection is rejected now, or null if it is admitted. */
export function rejectionOf(
  rules: Pick<Admission, "verdict" | "unsynced">,
  presented: Presented,
  wait: GateWait,
): GateRejection | null {
  const error = rules.verdict(presented);
  if (error !== null) return { error, isObserver: presented.kind === "observer" };
  const why = mustWait(wait, presented) ? rules.unsynced()?.why : undefined;
  if (why === undefined) return null;
  return {
    error: `this member cannot check certificates for revocation: ${why}`,
    isObserver: false,
    isTransient: true,
  };
}

export abstract class Admission<Files extends CaFiles = CaFiles> implements RegistryCluster {
  readonly service: RegistryService;
  readonly files: Files;
  readonly deps: AdmissionDeps;
  /** Called with the key that a member presents, each time that it responds at its peer URL. */
  onDialed: (memberId: string, key: string) => void = () => {};
  /** The CA that issued here when the process started, by which this cluster's rotations are found. */
  protected readonly ownCa: string;
  protected readonly intervals: Intervals;
  /** Null until the member has started. On an observer it has an upstream. */
  protected running: Member | null = null;
  /** The certificates to record in the next tick, by the ID of their record. */
  readonly #seen = new Map<string, { readonly presented: Presented; readonly facts: HolderFacts }>();
  /** The serial number and name that were last recorded for each dialed member, by ID. */
  readonly #dialed = new Map<string, string>();
  /** The last chain that has shown an unknown rotation, until the voters have been asked about that. */
  #newerChain: readonly string[] | null = null;
  #isAskingVoters = false;

  /** Loads the registry, and writes nothing before {@link startRegistry}. */
  constructor(files: Files, deps: AdmissionDeps) {
    this.files = files;
    this.deps = deps;
    this.ownCa = files.issuer();
    this.intervals = new Intervals(deps.timers);
    this.service = new RegistryService({
      ...deps,
      storage: files.registry,
      cluster: this,
      fetch: (member, request, signal) => this.fetch(member, request, signal),
      admit: (own, fetched) => ({
        ...fetched,
        rotation: admitRotations(own.rotation, fetched.rotation, this.ownCa, files.crypto),
      }),
      enforce: () => this.enforce(),
      newId: files.io.newId,
    });
  }

  abstract observers(): readonly RegistryObserver[];
  /** See {@link RegistryDeps}. It calls {@link dialed} when the member responds. */
  protected abstract fetch(...request: Parameters<RegistryDeps["fetch"]>): ReturnType<RegistryDeps["fetch"]>;
  protected abstract enforce(): void;

  selfId(): string {
    return idText(this.running?.id ?? 0n);
  }

  members(): RegistryMember[] {
    return (this.running?.state.membership.members() ?? []).map(({ id, name, peerUrls, isLearner }) => {
      const activeSinceMs = id === this.running!.id ? 0 : this.activeSinceMs(id);
      return { id: idText(id), name, peerUrls, isVoter: !isLearner, activeSinceMs };
    });
  }

  hasWitness(): boolean {
    return (this.running?.state.membership.witness ?? null) !== null;
  }

  /** See {@link RegistryMember.activeSinceMs}. */
  protected activeSinceMs(id: bigint): number | null {
    return this.running!.network.activeSinceMs(id);
  }

  #isMember(): boolean {
    return this.running?.upstream === null;
  }

  cas(): readonly string[] {
    return this.files.trustedFingerprints;
  }

  /** Call when the member has started, before its peer port opens. */
  protected startRegistry(): void {
    this.service.start();
    const { loss } = this.service;
    if (loss !== null) {
      const advice = this.files.registry.lossAdvice;
      this.deps.log.error("admitting no client certificate until the registry is restored", { error: loss, advice });
    }
    this.intervals.every(ADMISSION_TICK_MS, () => {
      this.#recordSeen();
      void this.#recordMissedRotation();
    });
  }

  /** Resolves when the registry is stored. */
  stop(): Promise<void> {
    this.intervals.stop();
    this.#recordSeen();
    return this.service.stop();
  }

  /** Returns the reason why the registry rejects a credential, or null. */
  verdict(presented: Presented): string | null {
    return verdictOf(this.service.current, presented);
  }

  /** Returns null once the registry is synced. Until then, says why not, and whether waiting is futile. */
  unsynced(): { readonly why: string; readonly isLasting: boolean } | null {
    const { isSynced, loss } = this.service;
    if (isSynced) return null;
    if (loss === null) return { why: "it has not heard from most voters since it started", isLasting: false };
    const isAlone = this.members().length === 1 && this.#isMember();
    return { why: "it has lost its certificate registry, and its log output says what to do", isLasting: isAlone };
  }

  /** Returns why an observer must not renew this certificate, whose `ca` is its signer, or null. */
  checkRenewal(presented: Presented): string | null {
    const reason =
      this.verdict(presented) ?? renewalVerdict(this.service.current.rotation, presented, this.files.issuer());
    // Otherwise an observer that is not on record could drop the address by which its operator knows it.
    if (reason === null) this.#record([{ presented, facts: { isDiscovered: true } }]);
    return reason;
  }

  /**
   * Records a certificate that this member has issued, or returns why it must not be handed out. `token` is the ID of the
   * join token, or null for a renewal. Throws {@link RegistryRefusal} if no further member's key may be certified.
   */
  admitIssued(presented: Presented, token: string | null): string | null {
    const { current } = this.service;
    const reason = this.verdict(presented);
    // A request with a join token does not prove that its sender holds the key, so it must not alter that key's record.
    if (reason !== null || (token !== null && current.find(presented.kind, presented.key) !== undefined)) return reason;
    try {
      if (token !== null) makeRoom(current, presented.kind, this.deps.clock.wallMs());
    } catch (error) {
      // A member keeps asking, and this member logs why it has to wait.
      if (error instanceof RegistryRefusal && presented.kind === "observer") return error.message;
      throw error;
    }
    this.#record([{ presented, facts: token === null ? {} : { token } }]);
    return null;
  }

  /** Call with each verified chain that has a cross-certificate; see {@link missedRotationOf}. */
  crossSigned(chain: readonly string[]): void {
    if (!this.#isMember() || missedRotationOf(this.service.current.rotation, this.ownCa, chain) === null) return;
    this.#newerChain = chain;
    void this.#recordMissedRotation();
  }

  /** A member that was down or cut off sees newer chains too, until it has fetched the rotation from the other voters. */
  async #recordMissedRotation(): Promise<void> {
    const chain = this.#newerChain;
    if (chain === null || this.#isAskingVoters || !this.service.isSynced) return;
    this.#isAskingVoters = true;
    await this.service.refresh().then(() => {
      if (this.#newerChain === chain) this.#newerChain = null;
      const rotation = missedRotationOf(this.service.current.rotation, this.ownCa, chain);
      this.service.record(Registry.EMPTY.with({ rotation }));
    }, throwIfBroken);
    this.#isAskingVoters = false;
  }

  protected dialed({ id, name }: RegistryMember, presented: Presented): void {
    // A clone that joined under an earlier release has its original's key, so recording each response would never end.
    const seen = `${presented.serial} ${name}`;
    const isRecorded = this.#dialed.get(id) === seen && this.service.current.find("member", presented.key);
    if (!isRecorded && this.see(presented, { memberId: id, name })) this.#dialed.set(id, seen);
    this.onDialed(id, presented.key);
  }

  /** Records a certificate that is in use, in case its issuer left no record. Returns false if there is no room now. */
  protected see(presented: Presented, facts: HolderFacts): boolean {
    const id = recordIdOf(presented);
    const isKnown = this.service.current.find(presented.kind, id)?.serial === presented.serial;
    // No member merges an observer's registry, so an observer's records would serve nobody.
    if (!this.#isMember() || (isKnown && facts.name === undefined)) return true;
    if (this.#seen.size >= SEEN_MAX && !this.#seen.has(id)) return false;
    this.#seen.set(id, { presented, facts: { ...this.#seen.get(id)?.facts, ...facts, isDiscovered: true } });
    return true;
  }

  #recordSeen(): void {
    this.#record([...this.#seen.values()]);
    this.#seen.clear();
  }

  #record(seen: readonly { readonly presented: Presented; readonly facts: HolderFacts }[]): void {
    const nowMs = this.deps.clock.wallMs();
    const issued = seen.flatMap(
      ({ presented, facts }) => recordFor(this.service.current, presented, facts, nowMs) ?? [],
    );
    if (issued.length > 0) this.service.record(Registry.EMPTY.with({ issued }));
  }
}
