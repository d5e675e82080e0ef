/** Selects the records of a batch that have to be written, for a commit and for a snapshot. */
import { CompactedRevisionList } from "../backend/compacted-revision-list.ts";
import { FrameView } from "../backend/record-frame.ts";
import type { StorageBatch } from "../backend/storage.ts";

/**
 * Visits the new records in a batch to be committed, skipping those that a compaction in the same batch drops. Because
 * of this, a compaction can shrink a batch that is too large for the free disk space.
 */
export function forKeptRecords({ regions, drops }: StorageBatch, visit: (frames: FrameView, at: number) => void): void {
  let dropped: CompactedRevisionList | null = null;
  for (const { shared, start, end } of regions) {
    const frames = new FrameView(shared);
    dropped ??= dropsFrom(frames.main(start), drops);
    for (let at = start; at < end; at = frames.next(at)) {
      if (!dropped.has(frames.main(at), frames.sub(at), frames.isTombstone(at))) visit(frames, at);
    }
  }
}

export function dropsFrom(main: number, drops: ArrayLike<number>): CompactedRevisionList {
  const list = new CompactedRevisionList();
  for (let i = 0; i < drops.length; i += 2) {
    if (drops[i]! >= main) list.add(drops[i]!, drops[i + 1]! >>> 1, (drops[i + 1]! & 1) === 1);
  }
  return list;
}

export function keptBytesOf(batch: StorageBatch): number {
  let total = 0;
  forKeptRecords(batch, (frames, at) => {
    total += frames.sizeBytes(at);
  });
  return total;
}
