/**
 * The operator's side of CA rotation, on the voter where `quorate cluster certificates` runs: plans and begins a
 * rotation, reports its progress, and drops old clients. The members then carry it out (rotation-controller.ts).
 *
 * Every method that rejects does so with {@link RegistryRefusal}, whose message is one sentence for the operator.
 */
import { throwIfBroken } from "@quorate/platform";
import { CROSS_CERTIFICATES_MAX } from "./ca-trust.ts";
import { canonicalJson } from "./canonical-json.ts";
import type { Issued } from "./registry.ts";
import type { Holder } from "./registry-service.ts";
import { RegistryRefusal } from "./revocation.ts";
import { isCaDropped, type MemberPin, NO_ROTATION, Phase, Progress, pinsOf } from "./rotation.ts";
import { ROTATIONS_MAX, signedTextOf } from "./rotation-admission.ts";
import type { RotationController, RotationDeps } from "./rotation-controller.ts";
import { presentedOf, revocationOf } from "./verdict.ts";

export interface ObserverPin {
  /** Its --name; empty if that is unknown. */
  readonly name: string;
  readonly address: string;
  /** The fingerprint of its public key. */
  readonly key: string;
}

/** The machines that keep their access in a rotation, which the operator confirms. */
export interface Pins {
  readonly members: readonly MemberPin[];
  readonly observers: readonly ObserverPin[];
  /** The IDs of the members that are not connected. */
  readonly downIds: readonly string[];
}

export interface RotationStatus {
  /** The fingerprint of the new CA. */
  readonly ca: string;
  /** A value of {@link Phase}. */
  readonly phase: number;
  /** The names of the current members that do not have a certificate of the new CA yet. */
  readonly waitingMembers: readonly string[];
  /** The pinned, unrevoked observers that do not have one yet. */
  readonly waitingObservers: readonly ObserverPin[];
}

export interface DropOutcome {
  readonly hasQuorum: boolean;
  readonly unconfirmed: readonly Holder[];
}

export class RotationAdmin {
  readonly #controller: RotationController;
  readonly #deps: RotationDeps;

  constructor(controller: RotationController, deps: RotationDeps) {
    this.#controller = controller;
    this.#deps = deps;
  }

  /** Returns the state of the latest rotation as this member knows it; null if none has begun. */
  status(): RotationStatus | null {
    const latest = this.#controller.succession?.latest;
    if (latest === undefined) return null;
    const { fingerprint: ca, phase, plan, progress } = latest;
    const { host, keys } = this.#deps;
    const isPinned = (id: string): boolean =>
      plan.members.some((pin) => pin.id === id) ||
      pinsOf(latest, id === host.id ? host.key : keys.keyOf(id)).length > 0;
    const waiting = host.members().filter(({ id }) => (progress[id] ?? 0) < Progress.Reissued && isPinned(id));
    const observers = this.#observers().filter((each) => each.ca !== ca);
    return {
      ca,
      phase,
      waitingMembers: waiting.map(({ id, name }) => name || id),
      waitingObservers: observers.map(pinOf),
    };
  }

  /** Resolves with what a new rotation would pin, or with null if there is a rotation to resume. Changes nothing. */
  async plan(): Promise<Pins | null> {
    const { registry } = this.#deps;
    this.#requireVoter();
    await registry.refresh();
    if (this.#isResumable()) return null;
    return this.#pins();
  }

  /**
   * Begins a rotation with the pins that {@link plan} returned. Resolves when it is stored on this member, or at once if
   * another rotation has begun in the meantime.
   */
  async begin(confirmed: Pins): Promise<void> {
    const { registry, host, store, signer, clock, log } = this.#deps;
    this.#requireVoter();
    await registry.refresh();
    if (this.#isResumable()) return;
    const pins = this.#pins();
    const keysIn = ({ members, observers }: Pins): string =>
      canonicalJson([...members, ...observers].map(({ key }) => key));
    if (keysIn(pins) !== keysIn(confirmed))
      throw new RegistryRefusal(
        "the members or observers have changed since the plan was shown: run the command again",
      );
    const before = this.#controller.succession?.latest.plan;
    const issuer = store.issuingCa;
    const { key, ...ca } = signer.create(clock);
    const plan = {
      generation: (before?.generation ?? 0) + 1,
      certificate: ca.certificate,
      origin: before?.origin ?? issuer,
      clusterId: host.clusterId,
      members: pins.members,
      observers: pins.observers.map((each) => each.key),
      startedAtMs: clock.wallMs(),
    };
    const rotation = {
      plan,
      signature: signer.sign(signedTextOf(plan), key),
      crossCertificates: {
        [issuer.fingerprint]: signer.crossSign(ca, issuer, store.keyOf(issuer.fingerprint)!, clock),
      },
      phase: Phase.Trust,
      progress: { [host.id]: Progress.Trusts },
    };
    // The key is durable first, so that a crash cannot leave a rotation whose key no one has.
    try {
      store.saveKey(ca.fingerprint, key);
    } catch (error) {
      throwIfBroken(error);
      throw new RegistryRefusal(
        `no rotation has begun, because this member cannot store the new CA's key (${(error as Error).message})`,
      );
    }
    await this.#controller.record({ ...NO_ROTATION, rotations: { [ca.fingerprint]: rotation } });
    log.info("began a rotation of the CA", { from: issuer.fingerprint, to: ca.fingerprint });
  }

  /** Records that the operator has seen the rotation to `ca` complete, so that the next command begins a new one. */
  async finish(ca: string): Promise<void> {
    const latest = this.#controller.succession?.latest;
    if (latest?.fingerprint === ca && latest.phase >= Phase.Retired)
      await this.#controller.recordIn(latest, { isReported: true });
    await this.#deps.registry.confirm();
  }

  /** Rejects the clients of all CAs before `ca`. Resolves with the machines that do not enforce that yet. */
  async dropOldClients(ca: string): Promise<DropOutcome> {
    const { registry, log } = this.#deps;
    this.#requireVoter();
    await registry.refresh();
    const latest = this.#controller.succession?.latest;
    if (latest?.fingerprint !== ca || latest.phase < Phase.Retired)
      throw new RegistryRefusal("a rotation of the CA is under way: complete it with --rotate-ca first");
    await this.#controller.recordIn(latest, { phase: Phase.Dropped, isReported: true });
    log.info("dropped the clients of the old CA", { ca });
    const { hasQuorum, holders } = await registry.confirm();
    return { hasQuorum, unconfirmed: holders.filter(({ state }) => state !== "confirmed") };
  }

  #isResumable(): boolean {
    const { store } = this.#deps;
    const latest = this.#controller.succession?.latest;
    if (latest === undefined) return false;
    if (latest.phase >= Phase.Retired)
      return latest.isReported !== true && this.#controller.removedHolders().length === 0;
    if (latest.phase > Phase.Trust || store.keyOf(latest.fingerprint) !== null) return true;
    // If no connected voter has the new key, this rotation cannot continue, and a new one replaces it.
    return this.#controller.canFetchKey(latest);
  }

  #pins(): Pins {
    const { host, keys, registry, store } = this.#deps;
    const { rotation } = registry.current;
    const { earlier = [], issuer } = this.#controller.succession ?? {};
    if (store.keyOf(issuer?.fingerprint ?? store.issuer()) === null)
      throw new RegistryRefusal("this member does not have the CA key yet: run the command on another voter");
    if (Object.keys(rotation?.rotations ?? {}).length >= ROTATIONS_MAX)
      throw new RegistryRefusal(`a cluster's CA can be rotated at most ${ROTATIONS_MAX} times`);
    // The issuer is among `earlier` if this rotation replaces an unfinished one, during which no clients can be dropped.
    const old = earlier.filter((each) => each !== issuer && !isCaDropped(rotation, each.fingerprint));
    if (old.length >= CROSS_CERTIFICATES_MAX)
      throw new RegistryRefusal(
        `clients of ${CROSS_CERTIFICATES_MAX} old CAs are accepted: run --drop-old-clients first`,
      );
    const members = host.members().map(({ id, name, peerUrls: [peerUrl = ""], isLearner }): MemberPin => {
      const shown = name || peerUrl;
      const key = id === host.id ? host.key : keys.keyOf(id);
      if (isLearner) throw new RegistryRefusal(`${shown} is still joining: wait until it votes, or remove it`);
      if (key === "") {
        throw new RegistryRefusal(
          `this member has never seen the key of ${shown}: start or remove that member, or run the command on another voter`,
        );
      }
      if (keys.hasChanged(id)) {
        throw new RegistryRefusal(
          `${peerUrl} presents another key than ${shown} had: if that machine is yours, replace the member first`,
        );
      }
      return { id, name, peerUrl, key };
    });
    const downIds = members.flatMap(({ id }) => (host.isConnected(id) ? [] : id));
    members.sort((a, b) => (a.name < b.name ? -1 : 1));
    return { members, observers: this.#observers().map(pinOf), downIds };
  }

  /** Returns the unrevoked observers, except those whose certificate an old CA's key may have forged since a rotation. */
  #observers(): Issued[] {
    const { current } = this.#deps.registry;
    const { latest } = this.#controller.succession ?? {};
    const isGenuine = ({ id, ca }: Issued): boolean =>
      latest === undefined || ca === latest.fingerprint || latest.plan.observers.includes(id);
    return current.issued
      .filter(
        (each) => each.kind === "observer" && isGenuine(each) && revocationOf(current, presentedOf(each)) === null,
      )
      .sort((a, b) => (a.id < b.id ? -1 : 1));
  }

  #requireVoter(): void {
    const { host } = this.#deps;
    if (!host.members().some(({ id, isLearner }) => id === host.id && !isLearner))
      throw new RegistryRefusal("only a voter can rotate the CA: run the command on the machine of one");
  }
}

function pinOf({ id, name, hosts = [] }: Issued): ObserverPin {
  return { name, address: hosts[0] ?? "", key: id };
}
