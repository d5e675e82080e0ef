/**
 * Decides what a closed member does with the files that it still holds open, after they were deleted, moved or replaced
 * while it ran. The server's data-directory/save-held-files.ts gathers the facts, and acts.
 *
 * Invariants:
 * - files that exist only in this process are saved;
 * - other data in the member's place, such as a restored backup, is never modified;
 * - a member does not go on with a copy of a directory that was only moved: it would run in the wrong place, and make
 *   the original an old copy.
 */
import { assert } from "@quorate/platform";

/** The state in which a member finds its data directory after its files were deleted, moved or replaced. */
export interface Remains {
  /**
   * "moved": no file is deleted, and member/ or the WAL's directory is intact elsewhere, or its volume is gone.
   * "copied": the same, but a copy has taken its place. "lost": anything else.
   */
  readonly files: "lost" | "moved" | "copied";
  /** True if the WAL's directory holds a WAL that is not this member's or a copy of it. */
  readonly hasOtherWal: boolean;
  /** True if member/ names another owner, or another process has locked it. */
  readonly isClaimed: boolean;
  /** True if a rescue or a restore has staged a directory, which the next start adopts. */
  readonly isStaged: boolean;
}

export type WriteBackPlan =
  /** Swap a copy of the held files in, and open the member again. */
  | { readonly kind: "writeBack" }
  /** Write the copy to aside/. Unless the member must exit, it starts again, with the staged directory. */
  | { readonly kind: "saveBeside"; readonly mustExit: boolean }
  /** Write no copy, and tell the operator where the files are. */
  | { readonly kind: "exit"; readonly cause: "moved" | "replaced" };

export function planWriteBack(remains: Remains): WriteBackPlan {
  const { files, hasOtherWal, isClaimed, isStaged } = remains;
  const plan = choose(remains);
  assert(plan.kind !== "exit" || files !== "lost", "files that only this process has are saved");
  assert(plan.kind !== "writeBack" || !(hasOtherWal || isClaimed || isStaged), "other data is never replaced");
  assert(plan.kind === "exit" || files !== "moved", "a moved directory is not made an old copy");
  return plan;
}

function choose({ files, hasOtherWal, isClaimed, isStaged }: Remains): WriteBackPlan {
  if (files !== "lost" && hasOtherWal) return { kind: "exit", cause: "replaced" };
  if (files === "moved") return { kind: "exit", cause: "moved" };
  const mustExit = hasOtherWal || isClaimed;
  return mustExit || isStaged ? { kind: "saveBeside", mustExit } : { kind: "writeBack" };
}
