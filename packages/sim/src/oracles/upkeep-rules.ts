/**
 * Checks that upkeep stays within bounds. A breach of these rules loses nothing: it makes a cluster slow, or keeps a follower behind
 * for as long as the load lasts, which a world that ends in calm would never show.
 */
import type { Backend } from "@quorate/mvcc";
import { type Message, MessageType, type NodeId, Role } from "@quorate/raft";
import type { Actor } from "../actor.ts";
import type { SimNode } from "../cluster/node.ts";
import type { ClusterView } from "../cluster/observers.ts";
import type { SimProcess } from "../cluster/process.ts";

/** A commit waits for one step of tidying. Each renewal of a rotten manifest may repeat that step. */
const TIDYING_STEPS_MAX = 4;
/** A leader begins so many snapshots for a member in one term without hearing from it in between. */
const UNANSWERED_SNAPSHOTS_MAX = 2;

interface Transfer {
  readonly sender: SimNode;
  readonly process: SimProcess;
  readonly term: number;
  readonly index: number;
}

export class UpkeepRules implements Actor {
  readonly #cluster: ClusterView;
  /** The newest snapshot that was sent to each member. */
  readonly #transfers = new Map<NodeId, Transfer>();

  constructor(cluster: ClusterView) {
    this.#cluster = cluster;
    cluster.observe(this);
  }

  started(node: SimNode): void {
    const { state } = node.member;
    this.#watchFlushes(node, state.backend);
    const replace = state.replace.bind(state);
    state.replace = (next, metadata) => {
      this.#watchFlushes(node, next.backend);
      replace(next, metadata);
    };
    this.#watchSnapshots(node);
  }

  sent(sender: SimNode, { type, to, term, snapshot }: Message): void {
    if (type !== MessageType.Snap) return;
    this.#transfers.set(to, { sender, process: sender.process, term, index: snapshot!.metadata.index });
  }

  moment(node: SimNode, name: string): void {
    const transfer = name === "snapshot arrives" ? this.#transfers.get(node.id) : undefined;
    if (transfer === undefined || transfer.process.isEnded) return;
    const { sender, term, index } = transfer;
    const firstIndex = sender.machine.parts.logStorage.firstIndex();
    if (sender.raft.role !== Role.Leader || sender.raft.term !== term || firstIndex <= index + 1) return;
    const detail = `${node.name} gets index ${index}, and the log of ${sender.name} begins at ${firstIndex}`;
    throw this.#broken("a leader keeps the entries behind a snapshot that is on its way", detail);
  }

  #watchFlushes(node: SimNode, backend: Backend): void {
    const { databases } = node.machine;
    const flush = backend.flush.bind(backend);
    backend.flush = (done) => {
      const before = databases.tidyingSteps;
      flush((error) => {
        const steps = databases.tidyingSteps - before;
        if (steps <= TIDYING_STEPS_MAX) return done(error);
        throw this.#broken("commits go on while space is given back", `one of ${node.name} waits for ${steps} steps`);
      });
    };
  }

  #watchSnapshots({ member, name }: SimNode): void {
    const { consensus, outgoingSnapshots } = member;
    /** For each member, the requests of raft since its last message. A request that has to wait comes by again. */
    const unanswered = new Map<NodeId, Set<Message>>();
    const step = consensus.step.bind(consensus);
    consensus.step = (message) => {
      if (unanswered.size > 0) unanswered.delete(message.from);
      step(message);
    };
    const open = outgoingSnapshots.open.bind(outgoingSnapshots);
    outgoingSnapshots.open = (message, ...rest) => {
      const requests = (unanswered.get(message.to) ?? new Set<Message>()).add(message);
      unanswered.set(message.to, requests);
      const count = [...requests].filter(({ term }) => term === consensus.term).length;
      if (count <= UNANSWERED_SNAPSHOTS_MAX) return open(message, ...rest);
      const detail = `${name} begins ${count} for ${this.#cluster.nameOf(message.to)}`;
      throw this.#broken("a silent member is not sent one snapshot after the other", detail);
    };
  }

  #broken(rule: string, detail: string): Error {
    return this.#cluster.world.verdict.broken("bounds", rule, detail);
  }
}
