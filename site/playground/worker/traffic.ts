/** Records the messages that are on their way, for the drawing. */
import { type Message, messageTypeName } from "@quorate/raft";
import { ClusterActor } from "../../../packages/sim/src/actor.ts";
import type { Cluster } from "../../../packages/sim/src/cluster/cluster.ts";
import type { SimNode } from "../../../packages/sim/src/cluster/node.ts";
import { type MessageView, WITNESS } from "../protocol.ts";
import { LINK_MS } from "./cluster-setup.ts";

type Sent = Omit<MessageView, "progress">;

export class Traffic extends ClusterActor<Cluster> {
  sentCount = 0;
  readonly #flights: { readonly message: Sent; readonly sentMs: number }[] = [];

  constructor(cluster: Cluster) {
    super(cluster);
    cluster.witnesses.intercept(({ node, isWrite }) => {
      this.#add({
        from: node.name,
        to: WITNESS,
        kind: isWrite ? "vote" : "heartbeat",
        label: isWrite ? "Write" : "Read",
      });
      return false;
    });
  }

  sent(node: SimNode, { type, to }: Message): void {
    if (this.cluster.network.isCut(node.id, to)) return;
    const label = messageTypeName(type).replace("Msg", "");
    const kind = /Vote|TimeoutNow/.test(label) ? "vote" : /App|Prop|Snap/.test(label) ? "entries" : "heartbeat";
    this.#add({ from: node.name, to: this.cluster.nameOf(to), kind, label });
  }

  views(): MessageView[] {
    this.#dropArrived();
    return this.#flights.map(({ message, sentMs }) => ({
      ...message,
      progress: (this.sim.time.nowMs - sentMs) / LINK_MS,
    }));
  }

  #add(message: Sent): void {
    this.#dropArrived();
    this.#flights.push({ message, sentMs: this.sim.time.nowMs });
    this.sentCount++;
  }

  #dropArrived(): void {
    const flights = this.#flights;
    while (flights.length > 0 && flights[0]!.sentMs + LINK_MS <= this.sim.time.nowMs) flights.shift();
  }
}
