/**
 * A semaphore whose holders reboot: as many machines may be down at once as there are places.
 *
 * The recipe `acquire` would be wrong here. Its permits end with their lease, which a machine that is down cannot renew; if an update
 * broke every machine, each would make room for the next. A place is kept until its machine is back. All of it is one value, such as
 * `{"places":2,"down":["web-7"]}`, so that an operator can see and correct it.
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

  /** Whether `machine` has a place from now on. */
  async take(machine: string): Promise<boolean> {
    const { value = INITIAL, revision } = await this.#key.get();
    const { places, down } = value;
    if (down.length >= places) return false;
    try {
      await this.#key.put({ places, down: [...down, machine] }, { ifRevision: revision });
      return true;
    } catch (error) {
      if (error instanceof ConflictError) return false;
      throw error;
    }
  }

  async leave(machine: string): Promise<void> {
    const without = ({ places, down }: Taken): Taken => ({ places, down: down.filter((name) => name !== machine) });
    await this.#key.update(without, { initial: INITIAL });
  }
}
