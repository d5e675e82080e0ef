/**
 * Checks that Quorate can apply the entries of etcd's Raft log. A member must exit when it meets an unknown entry,
 * because its state would diverge from its peers'. So a Raft log with such an entry is rejected before the member is created.
 *
 * Unknown entries come from the v2 API, up to etcd 3.5, and from future versions. No etcd version proposes
 * ConfChangeV2, which changes several members at once.
 */
import { decodeV2Request, encodeRaftRequest, RaftOp, RaftRequestView, withV2Request } from "@quorate/api";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { decodeChange, MalformedMember } from "@quorate/membership";
import { NO_BYTES } from "@quorate/platform";
import { MalformedMessage } from "@quorate/protobuf";
import { decodeConfChange, Entry, EntryType, MalformedMessage as MalformedRaft } from "@quorate/raft";

/**
 * Returns the index of the last entry up to `appliedIndex` whose type Quorate cannot apply, or 0 if there is none.
 * etcd's database has already applied such entries, but they must be dropped from the imported Raft log so that they
 * are never sent to other members.
 * @throws RefusedError for such an entry after `appliedIndex`.
 */
export function lastUnknownIndex(entries: readonly Entry[], appliedIndex: number): number {
  let last = 0;
  for (const entry of entries) {
    const problem = problemOf(entry);
    if (problem === null) continue;
    if (entry.index > appliedIndex) {
      throw new RefusedError(
        `entry ${entry.index} of the log is not known here (${problem}), and the database has applied entries up to ` +
          `${appliedIndex} only: start etcd on the directory once more, let it write a key, and stop it`,
      );
    }
    last = entry.index;
  }
  return last;
}

const view = new RaftRequestView();

/** Returns why the entry cannot be applied, or null if it can. */
export function problemOf({ type, data }: Entry): string | null {
  try {
    if (type === EntryType.ConfChange) {
      decodeChange(decodeConfChange(data));
      return null;
    }
    if (type !== EntryType.Normal) return "a change of several members at once";
    if (data.length === 0) return null;
    view.decode(data, 0, data.length);
    return view.op === RaftOp.None ? "a request of an unknown kind" : null;
  } catch (error) {
    const isMalformed =
      error instanceof MalformedMessage || error instanceof MalformedRaft || error instanceof MalformedMember;
    if (!isMalformed) throw error;
    return error.message;
  }
}

/**
 * Adds the v3 form to a request of the v2 store, because etcd 3.7 and Quorate 1.0 crash on the v2 form alone. The entry
 * must be applicable. Any other entry is returned unchanged.
 */
export function inBothForms(entry: Entry): Entry {
  const { type, term, index, data } = entry;
  const v2 = type === EntryType.Normal ? decodeV2Request(data) : null;
  if (v2 === null) return entry;
  view.decode(data, 0, data.length);
  // No client waits for this request, so any ID will do.
  const v3 = encodeRaftRequest(0, 1, NO_BYTES, 0, view.op, view.buffer, view.start, view.end);
  return new Entry(type, term, index, withV2Request(v3, v2));
}
