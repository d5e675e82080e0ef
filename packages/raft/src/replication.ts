/**
 * The leader's side of log replication. Sends each member entries, or a snapshot if the needed entries are compacted,
 * and updates the member's {@link Progress} from its responses. The Raft class decides when to send, and advances the
 * commit index.
 */
import { assert, type Log } from "@quorate/platform";
import { isEmptySnapshot } from "./codec.ts";
import { payloadSizeBytes, type RaftLog } from "./log.ts";
import { hex } from "./log-format.ts";
import { Message, MessageType } from "./message.ts";
import { type Progress, ProgressState } from "./progress.ts";
import type { Tracker } from "./tracker.ts";
import { type Entry, type Index, NO_NODE, type NodeId } from "./types.ts";

interface ReplicationOptions {
  /** This node's ID. */
  readonly id: NodeId;
  readonly raftLog: RaftLog;
  readonly tracker: Tracker;
  /** The maximum encoded size of the entries in one MsgApp. A single entry is always allowed, whatever its size. */
  readonly maxSizePerMessageBytes: number;
  readonly maxSizePerRepeatedProbeBytes: number;
  readonly log: Log;
  /** Sends a message, after setting its sender and term. */
  readonly send: (message: Message) => void;
}

export class Replication {
  readonly #id: NodeId;
  readonly #raftLog: RaftLog;
  readonly #tracker: Tracker;
  readonly #maxSizePerMessageBytes: number;
  readonly #maxSizePerRepeatedProbeBytes: number;
  readonly #log: Log;
  readonly #send: (message: Message) => void;

  constructor(options: ReplicationOptions) {
    this.#id = options.id;
    this.#raftLog = options.raftLog;
    this.#tracker = options.tracker;
    this.#maxSizePerMessageBytes = options.maxSizePerMessageBytes;
    this.#maxSizePerRepeatedProbeBytes = options.maxSizePerRepeatedProbeBytes;
    this.#log = options.log;
    this.#send = options.send;
  }

  /** Sends each member its next entries, or at least the commit index, unless replication to that member is paused. */
  sendToAll(): void {
    const members = this.#tracker.members;
    for (let i = 0; i < members.length; i++) {
      if (members[i]!.id !== this.#id) this.sendNext(members[i]!, true);
    }
  }

  /** Sends the member its next entries, or a snapshot if they are compacted. False if nothing was sent. */
  sendNext(to: Progress, evenIfEmpty: boolean, maxBytes: number = this.#maxSizePerMessageBytes): boolean {
    if (to.isPaused()) return false;
    const previous = (to.next - 1) as Index;
    const previousTerm = this.#raftLog.term(previous);
    if (previousTerm === undefined) return this.#sendSnapshot(to);

    let entries: readonly Entry[] | undefined = [];
    if (to.state !== ProgressState.Replicate || !to.inflights.isFull()) {
      entries = this.#raftLog.entriesFrom(to.next, maxBytes);
      if (entries === undefined) return this.#sendSnapshot(to);
    }
    if (entries.length === 0 && !evenIfEmpty) return false;

    const message = new Message(MessageType.App, to.id, NO_NODE);
    message.index = previous;
    message.logTerm = previousTerm;
    message.entries = entries;
    message.commit = this.#raftLog.committed;
    this.#send(message);
    to.sentEntries(entries.length, payloadSizeBytes(entries));
    to.sentCommit = this.#raftLog.committed;
    return true;
  }

  #sendSnapshot(to: Progress): boolean {
    if (!to.recentActive) {
      if (this.#log.isEnabled("debug")) {
        this.#log.debug(`ignore sending snapshot to ${hex(to.id)} since it is not recently active`);
      }
      return false;
    }
    const snapshot = this.#raftLog.snapshot();
    if (snapshot === undefined) {
      if (this.#log.isEnabled("debug")) {
        this.#log.debug(
          `${hex(this.#id)} failed to send snapshot to ${hex(to.id)} because snapshot is temporarily unavailable`,
        );
      }
      return false;
    }
    assert(!isEmptySnapshot(snapshot), "a compacted log has a snapshot");
    const { index, term } = snapshot.metadata;
    if (this.#log.isEnabled("debug")) {
      this.#log.debug(
        `${hex(this.#id)} [firstindex: ${this.#raftLog.firstIndex()}, commit: ${this.#raftLog.committed}] sent ` +
          `snapshot[index: ${index}, term: ${term}] to ${hex(to.id)} [${to}]`,
      );
    }
    to.becomeSnapshot(index);
    if (this.#log.isEnabled("debug")) {
      this.#log.debug(`${hex(this.#id)} paused sending replication messages to ${hex(to.id)} [${to}]`);
    }
    const message = new Message(MessageType.Snap, to.id, NO_NODE);
    message.snapshot = snapshot;
    this.#send(message);
    return true;
  }

  /** Sends a heartbeat to all members. Their responses echo `context`. */
  sendHeartbeats(context: Uint8Array): void {
    const members = this.#tracker.members;
    for (let i = 0; i < members.length; i++) {
      if (members[i]!.id !== this.#id) this.#sendHeartbeat(members[i]!, context);
    }
  }

  #sendHeartbeat(to: Progress, context: Uint8Array): void {
    // The heartbeat's commit index must not exceed `match`. Above `match`, the member's log may still differ from the
    // leader's, so the member would commit the wrong entries.
    const message = new Message(MessageType.Heartbeat, to.id, NO_NODE);
    message.commit = Math.min(to.match, this.#raftLog.committed) as Index;
    message.context = context;
    this.#send(message);
    to.sentCommit = message.commit;
  }

  /** Handles a member's acknowledgement of all entries up to `index`. False if the leader knew of it already. */
  acknowledged(from: Progress, index: Index): boolean {
    // Ignore a response without an index. A follower sends one only to report its term to a leader of an earlier term.
    // Treating it as an acknowledgement would trigger a needless snapshot.
    if (index === 0) return false;
    // While probing, a duplicate acknowledgement still counts: it shows that the logs agree up to `match`.
    const isUpdated = from.maybeUpdate(index) || (from.match === index && from.state === ProgressState.Probe);
    if (!isUpdated) return false;
    if (from.state === ProgressState.Probe) {
      from.becomeReplicate();
    } else if (from.state === ProgressState.Replicate) {
      from.inflights.freeUpTo(index);
    } else if (from.match + 1 >= this.#raftLog.firstIndex()) {
      // The member's log now reaches the leader's first retained entry, so replication can switch from the snapshot
      // back to entries. The switch goes through becomeProbe, because that method takes the snapshot's index into
      // account.
      if (this.#log.isEnabled("debug")) {
        this.#log.debug(
          `${hex(this.#id)} recovered from needing snapshot, resumed sending replication messages to ${hex(from.id)} [${from}]`,
        );
      }
      from.becomeProbe();
      from.becomeReplicate();
    }
    return true;
  }

  /** Handles a rejected MsgApp: moves `next` back to where the logs may agree, and resends from there. */
  rejected(from: Progress, m: Message): void {
    if (this.#log.isEnabled("debug")) {
      this.#log.debug(
        `${hex(this.#id)} received MsgAppResp(rejected, hint: (index ${m.rejectHint}, term ${m.logTerm})) from ` +
          `${hex(m.from)} for index ${m.index}`,
      );
    }
    // Use the follower's rejection hint to skip two ranges of entries that cannot match, instead of probing entry by
    // entry. The first range is everything above the hint. The second is the leader's entries at or below the hint
    // whose term is later than the follower's term at the hint.
    const hint = m.logTerm > 0 ? this.#raftLog.findConflictByTerm(m.rejectHint, m.logTerm).index : m.rejectHint;
    if (!from.maybeDecrease(m.index, hint)) return;
    if (this.#log.isEnabled("debug")) {
      this.#log.debug(`${hex(this.#id)} decreased progress of ${hex(m.from)} to [${from}]`);
    }
    if (from.state === ProgressState.Replicate) from.becomeProbe();
    this.sendNext(from, true);
  }

  /** Handles a member's heartbeat response by sending any entries that the member may have missed. */
  heartbeatAcknowledged(from: Progress): void {
    const isProbeUnanswered = from.state === ProgressState.Probe && from.appendPaused;
    const maxBytes = isProbeUnanswered ? this.#maxSizePerRepeatedProbeBytes : this.#maxSizePerMessageBytes;
    from.recentActive = true;
    from.appendPaused = false;

    // Send a MsgApp to a lagging member even if the in-flight window is full. All in-flight messages may have been
    // lost, and the response to an empty MsgApp would show that. Also send one to a caught-up member in the probe
    // state, so that it can return to the replicate state.
    if (from.match < this.#raftLog.lastIndex() || from.state === ProgressState.Probe)
      this.sendNext(from, true, maxBytes);
  }

  /** Handles the report that a snapshot was delivered to the member, or was not. */
  snapshotReported(from: Progress, hasFailed: boolean): void {
    if (from.state !== ProgressState.Snapshot) return;
    // After a failed snapshot, probing starts after `match`, not after the snapshot's index.
    if (hasFailed) from.pendingSnapshot = 0 as Index;
    from.becomeProbe();
    if (this.#log.isEnabled("debug")) {
      this.#log.debug(
        `${hex(this.#id)} snapshot ${hasFailed ? "failed" : "succeeded"}, resumed sending replication messages to ` +
          `${hex(from.id)} [${from}]`,
      );
    }
    // Pause replication to the member. If the snapshot arrived, wait for the member's MsgAppResp, which follows soon.
    // If the snapshot failed, wait for the member's next heartbeat response.
    from.appendPaused = true;
  }

  /** Handles the report that a message could not be sent to the member. */
  unreachable(from: Progress): void {
    // The in-flight messages are probably lost, so switch to probing for the end of the member's log.
    if (from.state === ProgressState.Replicate) from.becomeProbe();
    if (this.#log.isEnabled("debug")) {
      this.#log.debug(`${hex(this.#id)} failed to send message to ${hex(from.id)} because it is unreachable [${from}]`);
    }
  }
}
