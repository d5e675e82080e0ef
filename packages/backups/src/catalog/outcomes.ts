/** What a plan may say besides its files, and why there may be no plan. explanations.ts puts both into words. */
import type { Position, StoredBackup } from "./archive.ts";
import type { History } from "./history.ts";
import type { Unseen } from "./unseen.ts";

/** A reason why a plan's result may not be what the user means. */
export type Caveat =
  | Unseen
  /** No record places this backup in the history. */
  | { readonly kind: "assumed"; readonly backup: StoredBackup }
  /** The history goes on with `first` after a reboot, move or recovery, or in a copy of the cluster that made `previous`. */
  | { readonly kind: "maybe-copy"; readonly first: StoredBackup; readonly previous: StoredBackup }
  /** The history is of a cluster that the command's cluster has replaced. */
  | { readonly kind: "replaced"; readonly clusterId: string }
  /** The history is not that of the command's cluster, which has no backups in the sources that the user has named. */
  | { readonly kind: "foreign"; readonly clusterId: string }
  /** These histories have writes that the chosen one lacks. */
  | { readonly kind: "others"; readonly histories: readonly History[] }
  /** This increment has a later revision, but no listed backup leads to it. */
  | { readonly kind: "orphan"; readonly name: string }
  /** A better backup could not be used, for the reason in this clause. */
  | { readonly kind: "skipped"; readonly problem: string }
  /** The moment is taken from the MVCC history of a later backup. `problem` says why no increment could be used. */
  | { readonly kind: "bridged"; readonly backup: StoredBackup; readonly problem: string | null }
  /** The listed files end before the requested time. */
  | { readonly kind: "ends-early" };

export type RefusalCause =
  /** The sources were listed, and lack the backup `name`, or else any backup of the cluster. */
  | { readonly kind: "absent"; readonly places: readonly string[]; readonly name?: string }
  /** What could not be seen has the wanted data, or may have it. The caveats say what that is. */
  | { readonly kind: "unseen" }
  | { readonly kind: "ambiguous"; readonly histories: readonly History[] }
  /** The files end or break before the moment. `last` is null if the moment is before the first backup. */
  | {
      readonly kind: "unreachable";
      readonly problem: string;
      readonly last: Position | null;
      /** The first revision after the moment that a backup has. */
      readonly next?: { readonly revision: number; readonly name: string };
    }
  /** A period needs more full backups than are read for one command. */
  | { readonly kind: "too-many"; readonly backups: readonly StoredBackup[] };

export interface Refusal {
  readonly kind: "refusal";
  readonly cause: RefusalCause;
  readonly caveats: readonly Caveat[];
}

export function refusal(cause: RefusalCause, caveats: readonly Caveat[] = []): Refusal {
  return { kind: "refusal", cause, caveats };
}
