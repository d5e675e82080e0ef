/**
 * The four guided steps. Each is a generator that does what a visitor could do by hand. It yields a sentence and a
 * condition to wait for, and returns a sentence about what has happened, or null if a command had another outcome.
 */
import type { Cluster } from "../../../packages/sim/src/cluster/cluster.ts";
import type { SimNode } from "../../../packages/sim/src/cluster/node.ts";
import { isReleased } from "../../../packages/sim/src/oracles/witness-rules.ts";
import type { GuideView } from "../protocol.ts";
import { endpointOf } from "./cluster-setup.ts";
import type { Faults } from "./faults.ts";
import { witnessRecordOf } from "./machine-views.ts";
import type { Shell } from "./shell.ts";

type Script<Result> = Generator<readonly [text: string, until: () => boolean], Result>;

const BLACKOUT_MS = 500;

export class Guide {
  view: GuideView = { step: -1, state: "done", text: "" };
  readonly #cluster: Cluster;
  readonly #faults: Faults;
  readonly #shell: Shell;
  #running: { readonly script: Script<string | null>; until: () => boolean } | null = null;

  constructor(cluster: Cluster, faults: Faults, shell: Shell) {
    this.#cluster = cluster;
    this.#faults = faults;
    this.#shell = shell;
  }

  begin(step: number): void {
    this.#running = { script: this.#script(step), until: () => true };
    this.view = { step, state: "running", text: "" };
  }

  interrupt(): void {
    if (this.#running !== null) this.#end(null);
  }

  /** Call after each simulated event. */
  poll(): void {
    while (this.#running?.until()) {
      const { done, value } = this.#running.script.next();
      if (done) return this.#end(value);
      this.view = { ...this.view, text: value[0] };
      this.#running.until = value[1];
    }
  }

  #end(text: string | null): void {
    this.#running = null;
    this.view = {
      ...this.view,
      state: text === null ? "interrupted" : "done",
      text: text ?? "The step did not finish.",
    };
  }

  *#script(step: number): Script<string | null> {
    yield* this.#restore("The cluster is being restored first…");
    const leader = this.#cluster.leader()!;
    return yield* [this.#writeKey(), this.#killLeader(leader), this.#writeInMinority(leader), this.#cutPower()][step]!;
  }

  *#writeKey(): Script<string | null> {
    const isWritten = yield* this.#run("put greeting hello", "The leader sends the entry to its followers…");
    return isWritten ? "A majority has the entry on disk, so the write was acknowledged." : null;
  }

  *#killLeader(leader: SimNode): Script<string | null> {
    this.#faults.apply(leader.name, "kill");
    const { name, raft } = yield* this.#successorOf(leader);
    const isWritten = yield* this.#run(`put leader ${name}`, `${name} has won the election…`);
    return isWritten ? `${name} leads term ${raft.term}, and accepts writes without ${leader.name}.` : null;
  }

  *#writeInMinority(leader: SimNode): Script<string | null> {
    const { name } = leader;
    for (const ends of this.#faults.links) if (ends.includes(name)) this.#faults.toggleLink(ends);
    const line = `put greeting minority --endpoints=${endpointOf(name)} --command-timeout=1s`;
    if (yield* this.#run(line, `${name} stores the entry, but cannot commit it…`)) return null;
    const next = yield* this.#successorOf(leader);
    return `${name} could not commit the write, and never acknowledged it. The majority has elected ${next.name}.`;
  }

  *#cutPower(): Script<string | null> {
    const { time } = this.#cluster.sim;
    if (!(yield* this.#run("put last-write safe", "One more write is on its way…"))) return null;
    for (const name of this.#faults.names) this.#faults.apply(name, "cut power");
    const { atMs } = time.after(BLACKOUT_MS, () => {});
    yield ["The power is off. Whatever was not fsynced may be gone…", () => time.nowMs >= atMs];
    yield* this.#restore("The members replay their WALs and elect a leader…");
    const isRead = yield* this.#run("get last-write", "The last write is read back…");
    return isRead ? "The members have recovered from their disks, with every acknowledged write." : null;
  }

  *#restore(text: string): Script<void> {
    this.#faults.restoreAll();
    yield [text, () => isSettled(this.#cluster)];
  }

  *#successorOf(leader: SimNode): Script<SimNode> {
    yield [`${leader.name} is silent, so an election follows…`, () => (this.#cluster.leader() ?? leader) !== leader];
    return this.#cluster.leader()!;
  }

  *#run(line: string, text: string): Script<boolean> {
    const command = this.#shell.run(line);
    yield [text, () => command.isEnded];
    return command.exitCode === 0;
  }
}

/** True if all members serve and have applied the leader's whole log, and the witness could vote for any of them. */
export function isSettled(cluster: Cluster): boolean {
  const leader = cluster.leader();
  const record = witnessRecordOf(cluster);
  if (leader === null || (record !== null && !isReleased(cluster, record))) return false;
  const { term, lastIndex } = leader.raft;
  return cluster.nodes.every(
    (node) => node.state === "up" && node.machine.isReady && node.raft.term === term && node.raft.applied === lastIndex,
  );
}
