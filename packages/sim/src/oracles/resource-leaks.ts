/**
 * Checks that an idle member holds no resources for clients that are gone: no watcher, no revision that is protected
 * from compaction, and no pending call.
 */
import { type Actor, Checker, type PendingCondition } from "../actor.ts";
import { SELF_TERMINATING } from "../clients/rpc-calls.ts";
import type { Cluster } from "../cluster/cluster.ts";

/** Matches the services whose calls may watch keys for as long as they are open. */
const WATCHING = /Watch|Lock|Election/;

export class ResourceLeaks extends Checker<Cluster> implements Actor {
  protected readonly oracle = "bounds";

  pendingForQuiescence(): PendingCondition | null {
    for (const node of this.cluster.runningNodes()) {
      const { state, proposals, longReads, requestScheduler: requestTurns } = node.member;
      const open = this.cluster.calls.openAt(node);
      const unanswered = open.filter(({ path }) => SELF_TERMINATING.test(path));
      const isWatched = open.some(({ path }) => WATCHING.test(path));
      const kept = {
        "watch streams": isWatched ? 0 : state.hub.streamCount,
        watchers: isWatched ? 0 : state.hub.watcherCount,
        "watched ranges": isWatched ? 0 : state.hub.groupCount,
        "pinned revisions": state.store.pinCount,
        "waiting proposals": proposals.count,
        "long reads": longReads.count,
        "clients that wait for a turn": requestTurns.clientCount,
        [`unanswered calls, such as ${unanswered[0]?.path}`]: unanswered.length,
      };
      const [what, count] = Object.entries(kept).find(([, each]) => each > 0) ?? [];
      if (what === undefined) continue;
      const detail = `${node.name} keeps ${count} ${what}`;
      return this.pending("a quiescent member holds no resources of finished calls", detail);
    }
    return null;
  }
}
