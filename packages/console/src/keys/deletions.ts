/**
 * The deletions that this tab has made, each with the state of its undo. They belong to the tab rather than to the "Keys"
 * page, so an undo goes on, or can be resumed, after a visit to another page. Only the user dismisses one.
 */
import type { Member } from "../member/api-client.ts";
import { PageState } from "../member/page-state.ts";
import { type Deletion, type UndoProgress, undo } from "./undo.ts";

type UndoState =
  | { readonly kind: "offered" }
  | { readonly kind: "running" | "finished" }
  | { readonly kind: "failed"; readonly error: Error };

export class UndoableDeletion {
  readonly deletion: Deletion;
  /** The user who has deleted, and who alone sees the deletion; null if nobody was logged in. */
  readonly user: string | null;
  readonly state: PageState<UndoState> = new PageState<UndoState>({ kind: "offered" });
  /** Null until the undo has read the deleted keys. */
  readonly progress: PageState<UndoProgress | null> = new PageState<UndoProgress | null>(null);

  constructor(deletion: Deletion, user: string | null) {
    this.deletion = deletion;
    this.user = user;
  }

  /** True if the undo has begun and has not reached its end. */
  get isUnfinished(): boolean {
    const { kind } = this.state.value;
    return kind === "running" || kind === "failed";
  }

  /** Starts or resumes the undo. Never rejects. */
  async undo(member: Member): Promise<void> {
    this.state.set({ kind: "running" });
    try {
      await undo(member, this.deletion.batches[0]!, this.progress.value, (progress) => this.progress.set(progress));
      this.state.set({ kind: "finished" });
    } catch (error) {
      this.state.set({ kind: "failed", error: error as Error });
    }
  }
}

export class Deletions {
  /** Newest first. */
  readonly all: PageState<readonly UndoableDeletion[]> = new PageState<readonly UndoableDeletion[]>([]);

  get hasUnfinishedUndo(): boolean {
    return this.all.value.some(({ isUnfinished }) => isUnfinished);
  }

  add(deletion: Deletion, user: string | null): void {
    this.all.set([new UndoableDeletion(deletion, user), ...this.all.value]);
  }

  dismiss(dismissed: UndoableDeletion): void {
    this.all.set(this.all.value.filter((each) => each !== dismissed));
  }
}
