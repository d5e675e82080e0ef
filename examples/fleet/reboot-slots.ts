/**
 * A semaphore of reboot slots, which limits how many machines are down at once.
 *
 * The recipe `acquire` would be wrong here. Its permits expire with their lease, which a rebooting machine cannot
 * renew, so a bad update would break one machine after another. A slot is held until its machine is back. The state is
 * one value, such as `{"places":2,"down":["web-7"]}`, so that an operator can read and correct it.
 */
import { ConflictError, json, type Key, type Store } from "@quorate/client";

interface Taken {
  readonly places: number;
  readonly down: readonly string[];
}

const INITIAL: Taken = { places: 1, down: [] };

export class RebootSlots {
  readonly #key: Key<Taken>;

  constructor(store: Store) {
    this.#key = store.key("fleet/down", json<Taken>());
  }

  /** Tries to take a slot for `machine`. Returns true on success. */
  async take(machine: string): Promise<boolean> {
    const { value = INITIAL, revision } = await this.#key.get();
    const { places, down } = value;
    if (down.length >= places) return false;
    try {
      await this.#key.put({ ...value, down: [...down, machine] }, { ifRevision: revision });
      return true;
    } catch (error) {
      if (error instanceof ConflictError) return false;
      throw error;
    }
  }

  async leave(machine: string): Promise<void> {
    const without = (taken: Taken): Taken => ({ ...taken, down: taken.down.filter((name) => name !== machine) });
    await this.#key.update(without, { initial: INITIAL });
  }
}
