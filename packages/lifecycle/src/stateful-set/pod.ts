/** Maps the name of a member to its pod in a Kubernetes StatefulSet, and says what the member reads of that StatefulSet. */

/** A StatefulSet calls its pods SET-0, SET-1 and so on. */
export interface Pod {
  readonly set: string;
  readonly ordinal: number;
}

/** Null if a StatefulSet calls no pod so. */
export function podOf(name: string): Pod | null {
  const [, set, ordinal] = /^(.+)-(0|[1-9]\d{0,8})$/.exec(name) ?? [];
  return set === undefined ? null : { set, ordinal: Number(ordinal) };
}

/** The pod's StatefulSet, as the Kubernetes API shows it. No call rejects. */
export interface StatefulSetView {
  readonly name: string;
  /** Null if Kubernetes does not answer. */
  replicas(): Promise<number | null>;
  /** The last call of {@link replicas} found no StatefulSet, or was denied access to it. */
  readonly isDenied: boolean;
  /** Whether the StatefulSet or its namespace is being deleted; false if Kubernetes does not answer. */
  isBeingDeleted(): Promise<boolean>;
}
