/** The oracle that a member at rest keeps nothing for clients that are gone: no watcher, no pinned revision, no waiting call. */
import type { Actor, Awaited } from "../actor.ts";
import { ENDS_BY_ITSELF } from "../clients/rpc-calls.ts";
import type { Cluster } from "../cluster/cluster.ts";

/** Calls of these services may watch keys for as long as they last. */
const WATCHING = /Watch|Lock|Election/;

export class Bounds implements Actor {
  readonly #cluster: Cluster;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  awaitedToRest(): Awaited | null {
    for (const node of this.#cluster.fronts()) {
      const { state, proposals, longReads, requestScheduler: requestTurns } = node.member;
      const open = this.#cluster.calls.openAt(node);
      const unanswered = open.filter(({ path }) => ENDS_BY_ITSELF.test(path));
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
      return {
        oracle: "bounds",
        rule: "nothing is left behind at rest",
        detail: `${node.name} keeps ${count} ${what}`,
      };
    }
    return null;
  }
}
