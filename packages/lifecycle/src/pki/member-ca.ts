/** Connects CA rotation (rotation-controller.ts, rotation-admin.ts) to a member, for the server and the simulator alike. */
import type { CaReport } from "@quorate/health";
import type { Member } from "@quorate/member";
import { idText } from "@quorate/membership";
import { type Intervals, throwIfBroken } from "@quorate/platform";
import type { Admission } from "./admission.ts";
import { MemberKeys } from "./member-keys.ts";
import { missesRotation } from "./rotation.ts";
import { RotationAdmin } from "./rotation-admin.ts";
import { ROTATION_TICK_MS, RotationController, type RotationDeps, type RotationHost } from "./rotation-controller.ts";

const PHASES: readonly CaReport["phase"][] = ["none", "trust", "reissue", "retired", "dropped"];

export class MemberCa {
  readonly host: RotationHost;
  readonly controller: RotationController;
  readonly admin: RotationAdmin;
  readonly #member: Member;
  readonly #admission: Admission;
  readonly #keys: MemberKeys;

  /** `key` is the fingerprint of the member's public key. Writes nothing before {@link start}. */
  constructor(member: Member, admission: Admission, key: string, hooks: Pick<RotationDeps, "fetchKey" | "installed">) {
    const { files, service } = admission;
    this.#member = member;
    this.#admission = admission;
    this.#keys = new MemberKeys(files.memberKeys);
    this.host = {
      id: idText(member.id),
      key,
      clusterId: idText(member.state.membership.clusterId),
      members: () => member.state.membership.members().map((each) => ({ ...each, id: idText(each.id) })),
      isRemoved: (id) => /^[0-9a-f]{1,16}$/.test(id) && member.state.membership.isRemoved(BigInt(`0x${id}`)),
      isConnected: (id) =>
        id === this.host.id || admission.members().some((each) => each.id === id && each.activeSinceMs !== null),
    };
    const parts = { registry: service, host: this.host, store: files, signer: files.crypto, keys: this.#keys };
    const deps = { ...admission.deps, ...hooks, ...parts };
    this.controller = new RotationController(deps);
    this.admin = new RotationAdmin(this.controller, deps);
  }

  /** Call when the member has started, before the registry starts. */
  start(intervals: Intervals): void {
    const { host, controller } = this;
    const tick = (): void => {
      if (this.#member.isStopping || host.isRemoved(host.id)) controller.stop();
      controller.tick();
    };
    this.#admission.service.onChange(tick);
    intervals.every(ROTATION_TICK_MS, tick);
    this.#admission.onDialed = (id, key) => {
      try {
        if (!this.#member.isStopping) this.#keys.record(id, key, host.isRemoved);
      } catch (error) {
        throwIfBroken(error);
        this.#admission.deps.log.debug("cannot store a member's public key; retrying", { error });
      }
    };
  }

  protected caReport(): CaReport {
    const status = this.admin.status();
    return {
      rotationCount: this.controller.succession?.latest.plan.generation ?? 0,
      phase: PHASES[status?.phase ?? 0] ?? "dropped",
      waitingMembers: status?.waitingMembers ?? [],
      removedKeyHolders: this.controller.removedHolders().map(({ id, name }) => name || id),
      heldKeys: this.controller.heldKeys(),
      ...(missesRotation(this.#admission.service.current.rotation) && { missesRotation: true }),
    };
  }
}
