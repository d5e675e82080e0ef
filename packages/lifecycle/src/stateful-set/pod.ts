/** Maps the name of a member to its pod in a Kubernetes StatefulSet. */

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
