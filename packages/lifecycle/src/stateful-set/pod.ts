/**
 * Maps a member's name to its pod in a Kubernetes StatefulSet, and defines what the member reads from that StatefulSet.
 */

/** A pod of a StatefulSet, which names its pods SET-0, SET-1 and so on. */
export interface Pod {
  readonly set: string;
  readonly ordinal: number;
}

/** Parses a pod name; null if it does not have the form SET-ORDINAL. */
export function podOf(name: string): Pod | null {
  const [, set, ordinal] = /^(.+)-(0|[1-9]\d{0,8})$/.exec(name) ?? [];
  return set === undefined ? null : { set, ordinal: Number(ordinal) };
}

/** The pod's StatefulSet, as the Kubernetes API shows it. No call rejects. */
export interface StatefulSetView {
  readonly name: string;
  /** Returns the StatefulSet's replica count; null if Kubernetes does not respond. */
  replicas(): Promise<number | null>;
  /** The last call of {@link replicas} found no StatefulSet, or was denied access to it. */
  readonly isDenied: boolean;
  /** Whether the StatefulSet or its namespace is being deleted; false if Kubernetes does not answer. */
  isBeingDeleted(): Promise<boolean>;
}
