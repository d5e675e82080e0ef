/**
 * Runs `quorate cluster witness` on a member, with the real code of lifecycle/src/witness, and checks each outcome against
 * the Raft log and the storage. Probes between members are subject to partitions, pauses and crashes, but have no latency.
 */

import type { Probe } from "@quorate/lifecycle/witness/probe-protocol";
import { runProbe } from "@quorate/lifecycle/witness/probe-responder";
import type { WitnessStoreAt } from "@quorate/lifecycle/witness/store";
import { type ProbeOutcome, WitnessAdmin } from "@quorate/lifecycle/witness/witness-admin";
import type { WitnessChange } from "@quorate/member";
import type { NodeId } from "@quorate/raft";
import { Checker } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import { simWitnessStore } from "../cluster/witness-store.ts";
import type { MemberList } from "../oracles/member-history.ts";

/** The verdicts of the storage test that the simulated storage never deserves. */
const BAD_STORAGE = /compare-and-swap|do not share|not strongly consistent|rejects a valid|another cluster/;

export class WitnessCommands extends Checker<Cluster> {
  protected readonly oracle = "membership";
  /** The members on which a command is running. */
  readonly #busy = new Set<SimNode>();

  /** Adds or moves the witness, or removes it if `location` is null. Does nothing on a learner or a busy member. */
  run(at: SimNode, location: string | null): void {
    const { sim, operator, witnesses } = this.cluster;
    const { member, process } = at;
    if (member.isLearner || this.#busy.has(at)) return;
    const what = location === null ? "remove the witness" : `put the witness at ${location}`;
    const { lists } = operator.history;
    const firstList = lists.length - 1;
    const admin = new WitnessAdmin({
      member,
      storeAt: this.#storeAt(at),
      probe: ({ id }, probe) => this.#send(at, id, probe),
    });
    const end = (outcome: WitnessChange | Error): void =>
      process.deliver(() => {
        this.ended(at);
        sim.trace.line("op", () => `${what}: ${outcome instanceof Error ? outcome.message : "done"}`);
        if (outcome instanceof Error) this.#checkFailure(outcome);
        else this.#checkSuccess(outcome, location, lists.slice(firstList));
      });
    sim.trace.line("op", () => `asks ${at.name} to ${what}`);
    witnesses.commandCount = this.#busy.add(at).size;
    process.deliver(() => void (location === null ? admin.remove() : admin.set(location)).then(end, end));
    this.cluster.trigger(at, "cluster witness is asked");
  }

  afterEvent(node: SimNode): void {
    if (this.#busy.has(node)) this.sim.time.wantMicrotasks();
  }

  ended(node: SimNode): void {
    this.#busy.delete(node);
    this.cluster.witnesses.commandCount = this.#busy.size;
  }

  #checkFailure(error: Error): void {
    if (error.constructor !== Error || BAD_STORAGE.test(error.message)) throw error;
    this.sim.count("witnessCommandsFailed");
  }

  /** `lists` are the member lists that were current at some time during the command. */
  #checkSuccess(change: WitnessChange, location: string | null, lists: readonly MemberList[]): void {
    const { sim, witnesses } = this.cluster;
    const detail = JSON.stringify({ location, ...change });
    if (!lists.some(({ witness }) => (witness?.location ?? null) === location)) {
      this.fail("an acknowledged change of the witness has taken effect", detail);
    }
    if (!change.previousLocation) return;
    if (location !== null) sim.count("witnessesMoved");
    if (change.warnings?.length || lists.some(({ witness }) => witness && witnesses.get(witness.id)!.isDeleted)) return;
    this.fail("a command deletes the old witness's record, or warns", detail, "bounds");
  }

  #storeAt(node: SimNode): WitnessStoreAt {
    return (location) => simWitnessStore(this.cluster, node, location);
  }

  #send(from: SimNode, to: NodeId, probe: Probe): Promise<ProbeOutcome> {
    const { sim, network } = this.cluster;
    const { process } = from;
    const target = this.cluster.runningMembers().find(({ id }) => id === to);
    return new Promise((resolve) => {
      const respond = (outcome: ProbeOutcome): void => {
        timeout.cancel();
        process.deliver(() => {
          resolve(outcome);
          sim.time.wantMicrotasks();
        }, to);
      };
      const fail = (): void => respond({ kind: "unreachable", message: "no response" });
      const timeout = process.after(sim.config.electionMs, fail);
      if (target === undefined || network.isBlocked(from.id, to, false)) return fail();
      target.process.deliver(() => {
        if (target.state !== "up") return fail();
        sim.time.wantMicrotasks();
        void runProbe(target.member, this.#storeAt(target), probe).then((result) => {
          if (!network.isBlocked(to, from.id, false)) respond(result);
        });
      }, from.id);
    });
  }
}
