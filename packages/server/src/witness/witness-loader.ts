/** Loads the {@link WitnessController} at its first use, so that a cluster without a witness never does. */

import { text } from "@quorate/host/http/responses";
import type { MemberView, WitnessOperations } from "@quorate/member";
import type { Witness } from "@quorate/membership";
import type { WitnessStorage } from "@quorate/raft";
import type { PeerCall } from "../peers/router.ts";
import type { WitnessController, WitnessDeps } from "./witness-controller.ts";

export class WitnessLoader {
  readonly operations: WitnessOperations = {
    set: async (location) => (await this.#load()).admin.set(location),
    remove: async () => (await this.#load()).admin.remove(),
  };
  readonly #member: () => MemberView;
  readonly #deps: WitnessDeps;
  #controller: WitnessController | null = null;
  #isStopped = false;

  /** `member` is first called after the member's constructor has returned. */
  constructor(member: () => MemberView, deps: WitnessDeps) {
    this.#member = member;
    this.#deps = deps;
  }

  /** Returns the storage through which Raft uses a witness of the cluster `clusterId`. */
  open(clusterId: bigint, { id: witnessId, location }: Witness): WitnessStorage {
    const store = async () => (await this.#load()).stores.at(location);
    return {
      read: (done) =>
        void store()
          .then((each) => each.read({ clusterId, witnessId }))
          .then(done, done),
      compareAndSwap: (expected, next, done) =>
        void store()
          .then((each) => each.compareAndSwap(expected, next))
          .then(done, done),
    };
  }

  /** Deletes a retired record, with which an old copy of a member could otherwise still lead. Logs a failure. */
  async deleteRetired(location: string): Promise<void> {
    for (const warning of (await this.#controller?.admin.deleteRemovedRecords(location)) ?? []) {
      this.#deps.log.warn("failed to delete the record of the retired witness", { error: warning });
    }
  }

  handleProbe(call: PeerCall): void {
    void this.#load().then(
      (controller) => controller.handleProbe(call),
      (error: Error) => call.respond(text(503, `${error.message}\n`)),
    );
  }

  stop(): void {
    this.#isStopped = true;
    this.#controller?.stores.close();
  }

  async #load(): Promise<WitnessController> {
    if (this.#controller !== null) return this.#controller;
    const { witnessControllerOf } = await import("./witness-controller.ts");
    if (this.#isStopped) throw new Error("this member is stopping");
    this.#controller ??= witnessControllerOf(this.#member(), this.#deps);
    return this.#controller;
  }
}
