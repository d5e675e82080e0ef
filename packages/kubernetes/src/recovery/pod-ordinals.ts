/** Collects the numbers of the Pods that a StatefulSet would take for its replicas, by their names alone. */
import { type Place, statefulSetOf } from "./storage-keys.ts";

export class PodOrdinals {
  readonly #bySetPath = new Map<string, number[]>();

  /** Ignores a place that is not a Pod with the name of a replica. */
  add(place: Place): void {
    const set = statefulSetOf(place);
    if (set === undefined) return;

    const ordinals = this.#bySetPath.get(set.path) ?? [];
    ordinals.push(set.ordinal);
    this.#bySetPath.set(set.path, ordinals);
  }

  of(set: Place): readonly number[] {
    return this.#bySetPath.get(set.path) ?? [];
  }
}
