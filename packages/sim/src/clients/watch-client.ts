/**
 * A client that watches all keys. Whenever its stream breaks, it goes on from the next revision at a random member.
 * Every revision has at least one event, so it must see all revisions in order, none lost and none twice.
 */
import { type Event, WatchRequest, WatchResponse } from "@quorate/api/messages";
import type { FakeStream } from "@quorate/member/testing";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import { describeEvents, type History } from "../oracles/history.ts";
import type { Verdict } from "../oracles/verdict.ts";

const EVERYTHING = Buffer.from([0]);

export class WatchClient {
  readonly name: string;
  readonly #cluster: Cluster;
  readonly #history: History;
  readonly #verdict: Verdict;
  #next = 2;
  #at: SimNode | null = null;
  #stream: FakeStream | null = null;
  /** The events so far of a revision that comes in several fragments. */
  #parts: Event[] = [];

  /** `wandersMs` is the longest time that the client stays with one member. */
  constructor(name: string, cluster: Cluster, history: History, wandersMs: number) {
    this.name = name;
    this.#verdict = cluster.world.verdict;
    this.#cluster = cluster;
    cluster.observe(this);
    this.#history = history;
    this.#later(0, wandersMs);
  }

  /** The revision that the client waits for. */
  get nextRevision(): number {
    return this.#next;
  }

  ended(node: SimNode): void {
    if (this.#at === node) this.#stream = this.#at = null;
  }

  #later(delayMs: number, wandersMs: number): void {
    const { time, chance } = this.#cluster.world;
    const random = chance.dice(this.name);
    time.after(delayMs, () => {
      if (this.#stream === null || random.oneIn(2)) this.#connect(random.pickIfAny(this.#cluster.served()));
      this.#later(1 + random.below(wandersMs), wandersMs);
    });
  }

  #connect(at: SimNode | null): void {
    this.#leave();
    if (at === null) return;
    this.#at = at;
    at.process.deliver(() => {
      if (this.#at !== at || at.state !== "up") return;
      const call = this.#cluster.calls.newCall(at, "/etcdserverpb.Watch/Watch");
      const stream = at.machine.openStream(call.path, call);
      this.#stream = stream;
      call.onMessage = () => this.#take(stream);
      call.onEnd = () => {
        if (this.#stream === stream) this.#stream = this.#at = null;
      };
      this.#cluster.world.trace.line(this.name, () => `watches ${at.name} from revision ${this.#next}`);
      stream.send(WatchRequest, {
        createRequest: { key: EVERYTHING, rangeEnd: EVERYTHING, startRevision: this.#next, fragment: true },
      });
    });
  }

  #leave(): void {
    const stream = this.#stream;
    const at = this.#at;
    this.#stream = this.#at = null;
    this.#parts = [];
    if (stream !== null && at !== null) at.process.deliver(() => stream.call.cancel());
  }

  #take(stream: FakeStream): void {
    if (this.#stream !== stream) return;
    for (const response of stream.received(WatchResponse)) {
      if (response.canceled) {
        if (response.compactRevision > 0) {
          const told = `${this.name} waits for ${this.#next} and is told that ${response.compactRevision} is compacted`;
          throw this.#verdict.broken("watches", "what is not compacted can be watched", told);
        }
        this.#leave();
        return;
      }
      this.#parts.push(...response.events);
      if (!response.fragment) this.#takeEvents(this.#at!.name);
    }
  }

  #takeEvents(from: string): void {
    const events = this.#parts;
    this.#parts = [];
    for (let start = 0; start < events.length; ) {
      const revision = events[start]!.kv!.modRevision;
      let end = start;
      while (end < events.length && events[end]!.kv!.modRevision === revision) end++;
      if (revision !== this.#next) {
        throw this.#verdict.broken(
          "watches",
          "watchers see every revision once and in order",
          `${this.name} is told of revision ${revision} by ${from}, due is ${this.#next}: ${describeEvents(events)}`,
        );
      }
      this.#next = revision + 1;
      this.#history.watchedAll(this.name, revision, events.slice(start, end));
      start = end;
    }
  }
}
