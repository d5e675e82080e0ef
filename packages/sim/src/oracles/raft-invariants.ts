/**
 * Checks the Raft and store invariants while members run: election safety, log matching, leader completeness, state
 * machine safety, and that members send nothing that depends on non-durable state. Each observation is compared with
 * everything that any member has done, and the first contradiction throws. Messages that a member sent before a crash
 * still count after it.
 *
 *   WAL reports durable ─▶ the machine's DurableLog ───┐
 *   message is sent ─────▶ is its content durable? ◀───┤
 *   entries are applied ─▶ the same everywhere? on a quorum's disks? ◀┘
 *   after every event ───▶ one leader per term; term, commit and applied index never decrease; equal state at equal index
 */

import { RaftRequestView } from "@quorate/api";
import {
  type ConfState,
  type Entry,
  EntryType,
  type Message,
  MessageType,
  type NodeId,
  Role,
  roleName,
} from "@quorate/raft";
import { type Actor, beforeEachCall, Checker } from "../actor.ts";
import type { ClusterView } from "../cluster/hooks.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Durability } from "./durability.ts";
import type { DurableLog } from "./durable-log.ts";

/** What this checker remembers about one process of a member. */
interface Watched {
  readonly node: SimNode;
  term: number;
  committed: number;
  applied: number;
  role: Role;
  /**
   * A new leader's last log index. Leader completeness is checked once the entry at this index is durable, and this
   * field is then reset to 0.
   */
  unprovenIndex: number;
  /** The index of the last entry that was passed to the `applying` hooks. */
  announcedIndex: number;
}

type KnownEntry = Entry & { readonly previousTerm: number };

export class RaftInvariants extends Checker<ClusterView> implements Actor {
  protected readonly oracle = "state-machine-safety";
  readonly #request: RaftRequestView = new RaftRequestView();
  readonly #durability: Durability;
  readonly #running: Map<NodeId, Watched> = new Map();
  readonly #leaders: Map<number, NodeId> = new Map();
  readonly #votes: Map<string, NodeId> = new Map();
  /**
   * For each log index, every entry that was ever durable there on any member. An index has at most one entry per term.
   */
  readonly #entries: KnownEntry[][] = [];
  /** The index at which each operation was applied, by request ID. */
  readonly #operations: Map<string, number> = new Map();
  /** The applied entry at each log index. */
  readonly #applied: Entry[] = [];
  /** For each log index, an upper bound for the term in which the entry was committed. */
  readonly #committedBy: number[] = [];
  readonly #revisions: number[] = [];
  /** The current and the previous configuration, as of the newest entry that any member has applied. */
  #configs: ConfState[] = [];

  constructor(cluster: ClusterView, durability: Durability) {
    super(cluster);
    this.#durability = durability;
    durability.onDurable = (id, log, entries) => cluster.isChecked && this.#remember(id, log, entries);
  }

  /** Called when the member is about to start. */
  started(node: SimNode): void {
    const { memberId: id, member, raft } = node;
    const watched: Watched = {
      node,
      term: 0,
      committed: 0,
      applied: member.state.backend.appliedIndex,
      role: Role.Follower,
      unprovenIndex: 0,
      announcedIndex: 0,
    };
    this.#running.set(id, watched);
    const { term, vote } = raft.basicStatus();
    const stored = this.#durability.logOf(id)!;
    if (term !== stored.term || vote !== stored.vote) {
      const detail = `${node.name} is in term ${term} and for ${this.cluster.nameOf(vote)}, its disk in term ${stored.term} and for ${this.cluster.nameOf(stored.vote)}`;
      this.fail("a member starts with the term and vote that it has stored", detail, "election-safety");
    }
    // Entries that the member cannot apply in one event-loop turn are passed to `apply` again in the next turn.
    beforeEachCall(
      member.state,
      "apply",
      (entries, first) => this.cluster.isChecked && this.#checkApplied(watched, entries.slice(first)),
    );
  }

  /**
   * Forgets the member's recorded votes. Call when the member's disk was replaced with an old copy, because the member
   * may then vote again in terms that are already decided.
   */
  forgetVotesOf(id: NodeId): void {
    for (const key of this.#votes.keys()) if (key.startsWith(`${id} `)) this.#votes.delete(key);
  }

  ended({ memberId: id }: SimNode): void {
    this.#running.delete(id);
  }

  /**
   * Checks that a Raft message depends only on state that is already on the sender's disk. Otherwise a crash could make
   * the sender vote twice in a term, or lose an entry that was committed thanks to the sender's acknowledgment.
   */
  sent({ memberId: from, name }: SimNode, message: Message): void {
    const log = this.#durability.logOf(from)!;
    if (message.reject) return;
    if (message.type === MessageType.VoteResp) {
      // A later term on disk is also safe: the member cannot vote in this term again.
      if (log.term < message.term || (log.term === message.term && log.vote !== message.to)) {
        const detail = `${name} votes in term ${message.term}`;
        this.fail("votes are durable before they leave", detail, "durable-before-said");
      }
      const key = `${from} ${message.term}`;
      const known = this.#votes.get(key);
      if (known !== undefined && known !== message.to) {
        const detail = `${name} voted for ${this.cluster.nameOf(known)} and ${this.cluster.nameOf(message.to)} in term ${message.term}`;
        this.fail("one vote per term", detail, "election-safety");
      }
      this.#votes.set(key, message.to);
    } else if (message.type === MessageType.Vote) {
      // A candidate that lost its own vote in a crash could vote for another member in the same term.
      if (log.term < message.term || (log.term === message.term && log.vote !== from)) {
        const detail = `${name} campaigns in term ${message.term}, its disk is in term ${log.term}`;
        this.fail("a term is durable before votes are asked for", detail, "durable-before-said");
      }
    } else if (message.type === MessageType.AppResp) {
      // Compare the index only if the disk is still in the message's term. An entry of a later term can overwrite
      // another entry within one WAL write. The member is then allowed to acknowledge both entries, as if there had
      // been two writes.
      if (log.term < message.term || (log.term === message.term && message.index > log.lastIndex)) {
        const detail = `${name} acknowledges ${message.index} in term ${message.term}, its disk has ${log.lastIndex} in term ${log.term}`;
        this.fail("entries are durable before they are acknowledged", detail, "durable-before-said");
      }
    }
  }

  afterEvent(node: SimNode): void {
    const watched = this.#running.get(node.memberId)!;
    const { memberId: id, name, raft, member } = node;
    const { backend, store } = member.state;
    const { term, committed, role } = raft;
    if (term < watched.term)
      this.fail("terms never go back", `${name} from ${watched.term} to ${term}`, "election-safety");
    if (committed < watched.committed) {
      this.fail("what is committed stays so", `${name} from ${watched.committed} to ${committed}`);
    }
    // A leader commits entries of earlier terms only together with an entry of its own term, because until then a later
    // leader could still overwrite them.
    const committedTerm = this.#durability.logOf(id)!.termAt(committed);
    const isCounting = role === Role.Leader && watched.role === Role.Leader && watched.term === term;
    if (isCounting && committed > watched.committed && committedTerm !== undefined && committedTerm !== term) {
      const detail = `${name}, leader of term ${term}, committed ${committedTerm}/${committed}`;
      this.fail("a leader counts copies of its own term's entries only", detail, "leader-completeness");
    }
    watched.committed = committed;
    if (role !== watched.role || term !== watched.term) {
      watched.role = role;
      watched.term = term;
      this.sim.trace.line(name, () => `is ${roleName(role).replace("State", "").toLowerCase()} in term ${term}`);
      if (role === Role.Leader) this.#elected(watched);
    }
    if (watched.unprovenIndex > 0) this.#checkCompleteness(watched);
    const applied = backend.appliedIndex;
    if (applied === watched.applied) return;
    if (applied < watched.applied) {
      this.fail("what is applied stays so", `${name} from ${watched.applied} to ${applied}`);
    }
    if (applied > committed) {
      this.fail("only committed entries are applied", `${name} at ${applied}, committed ${committed}`);
    }
    watched.applied = applied;
    this.#revisions[applied] ??= store.revision;
    if (this.#revisions[applied] === store.revision) return;
    const detail = `${name} is at revision ${store.revision} at ${applied}, another at ${this.#revisions[applied]}`;
    this.fail("equal index, equal state", detail, "equal-state");
  }

  /** Checks that all members have the same state. They must be quiescent, with the same applied index. */
  verify(): void {
    let first: { name: string; applied: number; text: string } | null = null;
    for (const { name, member } of this.#runningNodes()) {
      const { store, lessor, membership, backend } = member.state;
      const task = store.startHash(0);
      while (task.step(100_000)) {
        // Compute the whole hash synchronously, because no other events are running.
      }
      const leases = lessor.leases().map(String).sort().join(",");
      const members = JSON.stringify(membership.members(), (_key, value) =>
        typeof value === "bigint" ? String(value) : value,
      );
      const text = `hash ${task.hash} of revision ${task.revision}, leases ${leases}, members ${members}`;
      const state = { name, applied: backend.appliedIndex, text };
      if (first === null) first = state;
      else if (first.applied !== state.applied || first.text !== state.text) {
        this.fail("members agree in the end", `${JSON.stringify(first)} and ${JSON.stringify(state)}`, "equal-state");
      }
    }
  }

  /**
   * Records durable entries and checks log matching by induction: index and term determine an entry and its
   * predecessor's term.
   */
  #remember(id: NodeId, log: DurableLog, entries: readonly Entry[]): void {
    for (const entry of entries) {
      const previousTerm = log.termAt(entry.index - 1);
      if (previousTerm === undefined) continue;
      this.#entries[entry.index] ??= [];
      const terms = this.#entries[entry.index]!;
      const known = terms.find((each) => each.term === entry.term);
      if (known === undefined) {
        terms.push({ ...entry, previousTerm });
      } else if (known.previousTerm !== previousTerm || !isSameContent(known, entry)) {
        const detail = `entry ${entry.term}/${entry.index} of ${this.cluster.nameOf(id)} is not the others'`;
        this.fail("logs match", detail, "log-matching");
      }
    }
  }

  #runningNodes(): SimNode[] {
    return Array.from(this.#running.values(), ({ node }) => node);
  }

  #elected(leader: Watched): void {
    const known = this.#leaders.get(leader.term);
    if (known !== undefined) {
      // Even the same member must not lead a term again after a crash, because it may have lost entries that it wrote
      // in that term.
      const detail = `${this.cluster.nameOf(known)} and ${leader.node.name} lead term ${leader.term}`;
      this.fail("one leader per term, once", detail, "election-safety");
    }
    this.#leaders.set(leader.term, leader.node.memberId);
    this.sim.count("elections");
    this.cluster.trigger(leader.node, "elected");
    leader.unprovenIndex = leader.node.raft.lastIndex;
  }

  /**
   * Checks that a new leader has all entries committed in earlier terms. The check waits until the first entry of the
   * leader's own term is durable, because only then does this checker know the leader's whole log.
   */
  #checkCompleteness(leader: Watched): void {
    const log = this.#durability.logOf(leader.node.memberId)!;
    if (leader.role !== Role.Leader) leader.unprovenIndex = 0;
    if (log.termAt(leader.unprovenIndex) !== leader.term) return;
    const last = Math.min(leader.unprovenIndex, this.#applied.length - 1);
    leader.unprovenIndex = 0;
    for (let at = log.base + 1; at <= last; at++) {
      const entry = this.#applied[at];
      // Check only the entries that were committed before this leader's term. The votes that elect this leader might
      // arrive late, after leaders of later terms have committed more entries.
      if (entry !== undefined && this.#committedBy[at]! < leader.term && !log.holds(at, entry.term)) {
        const detail = `${leader.node.name} leads term ${leader.term} without ${entry.term}/${at}`;
        this.fail("leaders are complete", detail, "leader-completeness");
      }
    }
  }

  #checkApplied(watched: Watched, entries: readonly Entry[]): void {
    const { name, raft, member } = watched.node;
    let expected = member.state.backend.appliedIndex + 1;
    const config = raft.status().config;
    for (const entry of entries) {
      if (entry.index !== expected) {
        this.fail("entries are applied in order", `${name} applies ${entry.index}, expected ${expected}`);
      }
      expected++;
      const known = this.#applied[entry.index];
      if (known === undefined) this.#firstApplied(watched.node, entry, config);
      else if (known.term !== entry.term || !isSameContent(known, entry)) {
        const detail = `${name} applies ${entry.term}/${entry.index}, others ${known.term}/${known.index}`;
        this.fail("state machines are safe", detail);
      }
      if (entry.index <= watched.announcedIndex) continue;
      watched.announcedIndex = entry.index;
      for (const listener of this.cluster.on.applying) listener(watched.node, entry, known === undefined);
    }
  }

  /** Checks an entry that is applied for the first time anywhere: it must be on the disks of a quorum. */
  #firstApplied({ name, raft }: SimNode, entry: Entry, config: ConfState): void {
    this.#checkOnce(entry);
    this.#applied[entry.index] = entry;
    this.#committedBy[entry.index] = raft.term;
    this.sim.count("applied");
    const [newest] = this.#configs;
    if (newest === undefined || !isSameConfig(newest, config)) this.#configs = [config, ...this.#configs.slice(0, 1)];
    const holders = (voters: readonly NodeId[]): number =>
      voters.filter(
        (id) => this.#durability.logOf(id)?.holds(entry.index, entry.term) ?? this.#isCoveredByWitness(id, entry),
      ).length;
    const isQuorum = (voters: readonly NodeId[]): boolean => holders(voters) > Math.floor(voters.length / 2);
    const isCommittedIn = ({ voters, votersOutgoing }: ConfState): boolean =>
      isQuorum(voters) && (votersOutgoing.length === 0 || isQuorum(votersOutgoing));
    // The bootstrap entries (term 1) need no quorum: each member writes them locally, before there is a configuration.
    // For all other entries, the leader's configuration defines the quorum. That configuration might be newer than this
    // member's.
    const isCommitted =
      entry.term === 1 ||
      entry.index <= this.cluster.ledger.inheritedIndex ||
      this.#configs.some(isCommittedIn) ||
      this.#runningNodes().some((each) => isCommittedIn(each.raft.status().config));
    if (!isCommitted) {
      const detail = `${name} applies ${entry.term}/${entry.index}, on the disks of ${holders(config.voters)} of ${config.voters.length}`;
      this.fail("what is applied is durable on a quorum", detail, "durable-before-said");
    }
  }

  /** True if `id` is a witness whose stored record keeps a member without the entry from getting its vote. */
  #isCoveredByWitness(id: NodeId, { index, term }: Entry): boolean {
    const record = this.cluster.witnesses.get(id)?.record;
    if (record === undefined || record.leaderTerm < term) return false;
    if (record.leaderTerm === term && record.lastIndex !== null && record.lastIndex < index) return false;
    return this.#durability.logOf(record.leader)!.holds(index, term);
  }

  /**
   * Checks that no operation is applied twice. A member may repeat a proposal only if its Raft log shows that the first
   * proposal was lost.
   */
  #checkOnce({ type, index: at, data }: Entry): void {
    if (type !== EntryType.Normal || data.length === 0) return;
    this.#request.decode(data, 0, data.length);
    const id = `${this.#request.idHigh}/${this.#request.idLow}`;
    const before = this.#operations.get(id);
    if (before !== undefined) {
      this.fail("an operation takes effect once", `${id} is applied at ${before} and at ${at}`);
    }
    this.#operations.set(id, at);
  }
}

function isSameConfig(a: ConfState, b: ConfState): boolean {
  return String(a.voters) === String(b.voters) && String(a.votersOutgoing) === String(b.votersOutgoing);
}

function isSameContent(a: Entry, b: Entry): boolean {
  return a.type === b.type && Buffer.compare(a.data, b.data) === 0;
}
