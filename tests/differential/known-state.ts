/**
 * The servers' state as inferred from their responses, used to generate requests that hit existing data. It holds only
 * what both servers agreed on, in operation order, so a seed always yields the same sequence.
 */
import assert from "node:assert/strict";
import { EventType } from "@quorate/api";
import { type Event, WatchRequest, WatchResponse } from "@quorate/api/messages";
import { WAIT_TIMEOUT_MS } from "../harness/processes.ts";
import type { Connection, Stream } from "./connection.ts";
import { show } from "./operation.ts";

export interface KnownLease {
  readonly id: bigint;
  readonly ttlSeconds: number;
}

export class KnownState {
  /** etcd's version, such as "3.4.23". */
  version = "";
  revision = 1;
  /** The compacted revision, or -1 before the first compaction, as in etcd. */
  compactRevision = -1;
  /** Data below the compact revision has been removed, or nothing was compacted: hashes are settled. */
  isCompactionSettled = true;
  /** The live leases. Their TTLs outlast any run and are far apart, so their expiry order does not depend on timing. */
  leases: KnownLease[] = [];
  /** Every event since revision 2, in order; both servers gave the same. */
  readonly history: Event[] = [];
  readonly live: Map<string, Event> = new Map();
  #leaseCount = 0;

  learn(event: Event): void {
    this.history.push(event);
    const key = Buffer.from(event.kv!.key).toString("latin1");
    if (event.type === EventType.PUT) this.live.set(key, event);
    else this.live.delete(key);
  }

  /** Returns the next TTL for a long-lived lease: from 10,000 seconds upward, 1000 seconds apart. */
  nextTtlSeconds(): number {
    this.#leaseCount++;
    return 10_000 + this.#leaseCount * 1000;
  }
}

const EVERYTHING = Buffer.of(0);

/** Watches all keys on both servers. Both must report the same events, which become the known history. */
export class History {
  readonly #known: KnownState;
  readonly #watches: readonly FullWatch[];

  private constructor(known: KnownState, stories: readonly FullWatch[]) {
    this.#known = known;
    this.#watches = stories;
  }

  /** From the revision after the known one. */
  static async open(connections: readonly Connection[], known: KnownState): Promise<History> {
    const stories = connections.map((connection) => new FullWatch(connection, known.revision + 1));
    for (const story of stories) {
      assert.ok(await story.stream.until(() => story.isOpen, WAIT_TIMEOUT_MS), "a watch of everything is answered");
    }
    return new History(known, stories);
  }

  /**
   * Waits until both servers have synced all watchers. etcd syncs all lagging watchers in one pass, so once a new
   * lagging watcher has its event, the others are synced too.
   */
  static async untilWatchersAreSynced(connections: readonly Connection[], { revision }: KnownState): Promise<void> {
    if (revision === 1) return;
    for (const connection of connections) {
      const late = new FullWatch(connection, revision);
      const isThere = await late.stream.until(() => late.events.length > 0, WAIT_TIMEOUT_MS);
      assert.ok(isThere, "a late watch of everything gets the last change");
      late.stream.cancel();
    }
  }

  /** Waits until both servers have delivered all events up to `revision`, and compares them. */
  async reach(revision: number): Promise<void> {
    for (const { stream, events } of this.#watches) {
      const isThere = await stream.until(() => (events.at(-1)?.kv?.modRevision ?? 0) >= revision, WAIT_TIMEOUT_MS);
      assert.ok(isThere, `a watch of everything hears of revision ${revision}`);
    }
    const [theirs, ours] = this.#watches.map(({ events }) => events.splice(0)) as [Event[], Event[]];
    assert.equal(show(ours), show(theirs), `the events up to revision ${revision}`);
    for (const event of theirs) this.#known.learn(event);
  }
}

class FullWatch {
  readonly stream: Stream;
  readonly events: Event[] = [];
  isOpen = false;

  constructor(connection: Connection, startRevision: number) {
    this.stream = connection.stream("/etcdserverpb.Watch/Watch", (message) => {
      const response = WatchResponse.decode(message);
      this.isOpen ||= response.created;
      this.events.push(...response.events);
    });
    const createRequest = { key: EVERYTHING, rangeEnd: EVERYTHING, startRevision };
    this.stream.send(WatchRequest.encode({ createRequest }));
  }
}
