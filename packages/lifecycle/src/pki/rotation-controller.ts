/**
 * Drives a CA rotation on one member. Every member runs it, and none coordinates, so a rotation continues whichever
 * member or command is killed:
 *
 *   Trust     each member trusts the new CA; each voter fetches its key and reports Progress.Trusts
 *     │         a majority of voters, and all connected members, have reported it
 *   Reissue   each voter replaces the old key, reissues its certificate and reports Progress.Reissued
 *     │         likewise
 *   Retired   a member that was down takes the same steps when it returns
 *
 * rotation-admin.ts begins a rotation and drops old clients. The controller also records who has the CA key
 * (key-holders.ts).
 *
 * Invariants:
 * - A member reports a step only after its files are durable.
 * - No voter deletes the old key before a majority of voters have the new one.
 * - A CA's key goes only to a voter with a certificate of that CA, or with a pinned key.
 */
import { assert, type Clock, type Log, type Warning, warningOnce } from "@quorate/platform";
import { CaInstaller, type CaStore } from "./ca-installer.ts";
import { hasLeft, type KeyedMember, removedHolders, withDeletion, withHolders } from "./key-holders.ts";
import type { MemberKeys } from "./member-keys.ts";
import type { RegistryService } from "./registry-service.ts";
import {
  type Ca,
  type CaRotation,
  type CaSuccession,
  latestCaOf,
  mergeRotations,
  type NewCa,
  NO_ROTATION,
  Phase,
  Progress,
  pinsOf,
  type Rotation,
  successionOf,
} from "./rotation.ts";

/** How often {@link RotationController.tick} should be called. */
export const ROTATION_TICK_MS = 500;
/** How long a phase that a majority has completed waits for the other connected members. */
const STRAGGLER_WAIT_MS = 10_000;
/**
 * How long after a member was last connected its report of having deleted the CA key is believed. A disk that turns up
 * later may have been copied.
 */
const DELETION_WINDOW_MS = 60_000;

/** An entry of the member list. IDs are hexadecimal. */
export interface ListedMember {
  readonly id: string;
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly isLearner: boolean;
}

export interface RotationHost {
  readonly id: string;
  /** The fingerprint of this member's public key. */
  readonly key: string;
  readonly clusterId: string;
  members(): readonly ListedMember[];
  isRemoved(id: string): boolean;
  /** True also for this member itself. */
  isConnected(id: string): boolean;
}

/** Creates CAs and signs with their keys. Keys and certificates are opaque text. */
export interface CaSigner {
  create(clock: Clock): Ca & { readonly key: string };
  sign(text: string, key: string): string;
  /** Returns a cross-certificate for `ca`, signed by `signer`, whose private key is `signerKey`. */
  crossSign(ca: Ca, signer: Ca, signerKey: string, clock: Clock): string;
}

export interface RotationDeps {
  readonly registry: Pick<RegistryService, "current" | "isSynced" | "loss" | "update" | "refresh" | "confirm">;
  readonly host: RotationHost;
  readonly store: CaStore;
  /** See {@link CaInstaller}. */
  readonly installed: () => void;
  readonly signer: CaSigner;
  readonly keys: MemberKeys;
  /** Asks these peer URLs in turn for the key of the CA `ca`. Resolves with null if none sends it. Never rejects. */
  readonly fetchKey: (peerUrls: readonly string[], ca: string) => Promise<string | null>;
  readonly clock: Clock;
  readonly log: Log;
}

export class RotationController {
  readonly #installer: CaInstaller;
  readonly #deps: RotationDeps;
  #isRunning = false;
  #isDue = false;
  #isStopped = false;
  readonly #warn: Warning;
  readonly #warnOfKey: Warning;
  /** The CA of the last rotation in which this member has taken all its steps. */
  #doneWith = "";
  /** The last failed attempt to fetch a new CA's key, and the IDs of the asked voters that had reported having it. */
  #failedFetch: { readonly ca: string; readonly ids: readonly string[] } = { ca: "", ids: [] };
  /** The phase that a majority has completed, and since when (monotonic). */
  #completed = { id: "", sinceMs: 0 };
  /** When each member was last seen connected (monotonic), by the fingerprint of its key. */
  readonly #connectedAtMs = new Map<string, number>();

  constructor(deps: RotationDeps) {
    this.#deps = deps;
    this.#warn = warningOnce(deps.log, "cannot take the next step of the CA rotation; retrying");
    this.#warnOfKey = warningOnce(deps.log, "cannot read the CA key; this member's user must own its file");
    this.#installer = new CaInstaller(deps.store, deps.installed, deps.log);
  }

  get succession(): CaSuccession | null {
    return successionOf(this.#state, this.#installer.ownCa);
  }

  get #latestCa(): string {
    return latestCaOf(this.#state, this.#installer.ownCa);
  }

  get #state(): Rotation | null {
    return this.#deps.registry.current.rotation;
  }

  /**
   * Takes the next steps. Call it periodically, and whenever the registry has changed. The trusted CAs are updated
   * before it returns.
   */
  tick(): void {
    if (this.#isStopped) return;
    try {
      // Installing deletes the key that must sign a missing cross-certificate, so it waits until that is recorded.
      if (this.#missingCrossCertificate() === null) this.#install(false);
    } catch (error) {
      this.#warn(error);
    }
    this.#isDue = true;
    if (!this.#isRunning) void this.#run();
  }

  /** After this call, no file is written and no key is fetched. */
  stop(): void {
    this.#isStopped = true;
  }

  /**
   * True if a connected voter has reported having the key of the CA `ca`, and has not just failed to send it. A report
   * cannot be taken back, although its voter may have lost the key since.
   */
  canFetchKey({ fingerprint, progress }: NewCa): boolean {
    const failedIds = this.#failedFetch.ca === fingerprint ? this.#failedFetch.ids : [];
    return this.#donors().some(({ id }) => id in progress && !failedIds.includes(id));
  }

  /** Returns false if the CA files do not match the state afterwards. */
  #install(isForced: boolean): boolean {
    const { registry, store } = this.#deps;
    // A lost registry that is only partly fetched may lack the latest rotation, whose key installing would delete.
    if (registry.loss !== null && this.succession?.latest.fingerprint === store.issuer()) return false;
    return this.#installer.install(this.#state, isForced);
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    try {
      while (this.#isDue && !this.#isStopped) {
        this.#isDue = false;
        await this.#recordHolders();
        await this.#takeOwnSteps();
        await this.#advance();
      }
      this.#warn(null);
    } catch (error) {
      this.#warn(error);
    } finally {
      this.#isRunning = false;
    }
  }

  async #takeOwnSteps(): Promise<void> {
    const { host, store, fetchKey, log } = this.#deps;
    const wanted = this.succession?.latest;
    if (wanted === undefined || this.#isStopped) return;
    const { fingerprint } = wanted;
    const crossCertificates = this.#missingCrossCertificate();
    if (crossCertificates !== null) return this.recordIn(wanted, { crossCertificates });
    if (fingerprint === this.#doneWith) return;
    if (!this.#voters().some(({ id }) => id === host.id)) return;
    if (store.keyOf(fingerprint) === null) {
      const donors = this.#donors();
      const key = await fetchKey(
        donors.flatMap(({ peerUrls }) => peerUrls),
        fingerprint,
      );
      if (key === null)
        this.#failedFetch = { ca: fingerprint, ids: donors.map(({ id }) => id).filter((id) => id in wanted.progress) };
      if (key === null || this.#isStopped || this.succession?.latest.fingerprint !== fingerprint) return;
      store.saveKey(fingerprint, key);
      log.info("received the key of the new CA", { ca: fingerprint });
    }
    const { latest } = this.succession!;
    if (this.#missingCrossCertificate() !== null || !this.#install(true)) return;
    assert(latest.fingerprint === fingerprint, "a member reports progress only in the latest rotation");
    const isReissued = store.ownSigner() === fingerprint;
    // Nobody waits for a member that has joined after the rotation.
    if (latest.phase < Phase.Retired || pinsOf(latest, host.key).length > 0)
      await this.recordIn(latest, { progress: { [host.id]: isReissued ? Progress.Reissued : Progress.Trusts } });
    if (isReissued) this.#doneWith = fingerprint;
  }

  /**
   * Returns the cross-certificate that the latest CA lacks if two rotations began at once and the losing CA has issued
   * certificates, whose holders trust only that CA. Returns null if none is missing, or this member cannot sign it.
   */
  #missingCrossCertificate(): Record<string, string> | null {
    const { latest, earlier: [previous] = [] } = this.succession ?? {};
    if (latest === undefined || previous === undefined || previous.fingerprint in latest.crossCertificates) return null;
    const { store, signer, clock } = this.#deps;
    const key = store.keyOf(previous.fingerprint);
    return key === null ? null : { [previous.fingerprint]: signer.crossSign(latest, previous, key, clock) };
  }

  async #advance(): Promise<void> {
    const { host, registry, clock, log } = this.#deps;
    const latest = this.succession?.latest;
    if (latest === undefined || latest.phase >= Phase.Retired || !registry.isSynced) return;
    const needed = latest.phase === Phase.Trust ? Progress.Trusts : Progress.Reissued;
    const voters = this.#voters();
    const behind = voters.filter(
      ({ id }) => (latest.progress[id] ?? 0) < needed || latest.progress[id] === Progress.Removed,
    );
    if ((voters.length - behind.length) * 2 <= voters.length) return;
    const id = `${latest.fingerprint} ${latest.phase}`;
    if (this.#completed.id !== id) this.#completed = { id, sinceMs: clock.monotonicMs() };
    const isPatient = clock.monotonicMs() - this.#completed.sinceMs < STRAGGLER_WAIT_MS;
    if (isPatient && behind.some((each) => host.isConnected(each.id))) return;
    // The next phase changes the CA files at once, so the rotation itself must be durable first. A sole voter gets here
    // while its first write is still pending.
    await registry.update((same) => same);
    await this.recordIn(latest, { phase: latest.phase + 1 });
    const message = latest.phase === Phase.Trust ? "the new CA issues certificates" : "the old CA is retired";
    log.info(message, { ca: latest.fingerprint, without: behind.map(({ name }) => name) });
  }

  /** Records the voters as holders of the CA key, and voids the pins of removed members. */
  async #recordHolders(): Promise<void> {
    const { host, clock } = this.#deps;
    const latest = this.succession?.latest;
    const voters = this.#voters().map((each) => this.#keyed(each));
    const connected = voters.filter(({ id }) => host.isConnected(id));
    const nowMs = clock.monotonicMs();
    for (const { key } of connected) this.#connectedAtMs.set(key, nowMs);
    for (const [key, atMs] of this.#connectedAtMs)
      if (nowMs - atMs > DELETION_WINDOW_MS) this.#connectedAtMs.delete(key);
    // A voter that has been down since the rotation began never had the new key.
    const holders = latest === undefined ? voters : connected;
    if (voters.length > 1) await this.record(withHolders(this.#state, this.#latestCa, holders));
    if (latest === undefined) return;
    if (latest.plan.clusterId !== host.clusterId) {
      // A disaster recovery removes all IDs, so no pin is voided. Only a rotation shuts out a machine that does not return.
      const pinned = latest.plan.members.filter(({ id }) => latest.progress[id] !== Progress.Removed);
      return this.record(withHolders(this.#state, latest.fingerprint, pinned));
    }
    const removed = latest.plan.members.filter(({ id }) => host.isRemoved(id));
    await this.recordIn(latest, { progress: Object.fromEntries(removed.map(({ id }) => [id, Progress.Removed])) });
  }

  /**
   * Returns the key of the CA `ca` if the caller may have it, and otherwise null. The caller's certificate must be a
   * member's, for the host of a current voter. `signer` is the CA that signed it, and `key` its public key.
   */
  keyFor(ca: string, caller: { readonly signer: string | null; readonly key: string }): string | null {
    const { host } = this.#deps;
    const latest = this.succession?.latest;
    // A removed voter's certificate is still valid for its host, at which its replacement may run.
    if (hasLeft(this.#state, ca, caller.key, this.#keyedMembers(), (id) => host.isRemoved(id))) return null;
    const isVoter = ({ id }: { readonly id: string }): boolean =>
      this.#voters().some((voter) => voter.id === id || this.#keyed(voter).key === caller.key);
    const pins = latest?.fingerprint === ca ? pinsOf(latest, caller.key).filter(isVoter) : [];
    const key = caller.signer === ca || pins.length > 0 ? this.#readableKey(ca) : null;
    // An attacker with the disk of a stopped voter can fetch the key without ever being connected.
    if (key !== null) this.record(withHolders(this.#state, ca, pins)).catch(this.#warn);
    return key;
  }

  /**
   * True if the voter `id` with the public key `key` was removed a moment ago, and may delete the CA key because this
   * member has it too. A follower usually does not receive the commit of its own removal, so it has to ask.
   */
  awaitsDeletion(id: string, key: string): boolean {
    const { host, store } = this.#deps;
    return host.isRemoved(id) && this.#wasJustConnected(key) && this.#readableKey(store.issuer()) !== null;
  }

  #wasJustConnected(key: string): boolean {
    const atMs = this.#connectedAtMs.get(key) ?? Number.NEGATIVE_INFINITY;
    return this.#deps.clock.monotonicMs() - atMs <= DELETION_WINDOW_MS;
  }

  /** Records that the removed voter with the public key `key` has deleted the CA key. Resolves when that is durable. */
  async confirmDeletion(key: string): Promise<void> {
    if (!this.#wasJustConnected(key)) return;
    await this.record(withDeletion(this.#state, this.#latestCa, key));
  }

  /** Returns whether this member holds the issuing CA's key and the newest CA's, by fingerprint. An unreadable key is not held. */
  heldKeys(): Record<string, boolean> {
    const latest = this.#latestCa;
    const cas = new Set([this.succession?.issuer.fingerprint ?? latest, latest]);
    return Object.fromEntries([...cas].map((ca) => [ca, this.#readableKey(ca) !== null]));
  }

  /** Returns the key of the CA `ca`; null if this member lacks it, or cannot read it, which is logged. */
  #readableKey(ca: string): string | null {
    try {
      const key = this.#deps.store.keyOf(ca);
      if (key !== null) this.#warnOfKey(null);
      return key;
    } catch (error) {
      this.#warnOfKey(error);
      return null;
    }
  }

  /** Returns the removed voters that may still have the key of the newest CA. */
  removedHolders(): KeyedMember[] {
    const { host } = this.#deps;
    const members = this.#keyedMembers();
    return removedHolders(this.#state, this.#latestCa, members, (id) => host.isRemoved(id));
  }

  /** Merges `change` into the rotation to the CA `ca`. Resolves when it is durable on this member. */
  recordIn({ fingerprint, certificate: _certificate, ...known }: NewCa, change: Partial<CaRotation>): Promise<void> {
    return this.record({ ...NO_ROTATION, rotations: { [fingerprint]: { ...known, ...change } } });
  }

  async record(rotation: Rotation): Promise<void> {
    const state = this.#state ?? NO_ROTATION;
    if (this.#isStopped || mergeRotations(state, rotation) === state) return;
    await this.#deps.registry.update((registry) => registry.with({ rotation }));
    this.#isDue = true;
  }

  #voters(): ListedMember[] {
    return this.#deps.host.members().filter(({ isLearner }) => !isLearner);
  }

  /** Returns the other connected voters, which are asked for a new CA's key. */
  #donors(): ListedMember[] {
    const { host } = this.#deps;
    return this.#voters().filter(({ id }) => id !== host.id && host.isConnected(id));
  }

  #keyedMembers(): KeyedMember[] {
    return this.#deps.host.members().map((each) => this.#keyed(each));
  }

  #keyed({ id, name }: ListedMember): KeyedMember {
    const { host, keys } = this.#deps;
    return { id, name, key: id === host.id ? host.key : keys.keyOf(id) };
  }
}
