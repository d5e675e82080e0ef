/**
 * Checks Raft's safety properties throughout a randomized test of a simulated group: election safety, log matching,
 * leader completeness, state machine safety, one vote per term, and linearizable reads. The group reports what its
 * nodes do, and the checker throws if a report contradicts an earlier one.
 */
import { Role } from "../raft.ts";
import type { RawNode } from "../raw-node.ts";
import type { LogStorage } from "../storage.ts";
import { type Entry, EntryType, type Index, type NodeId, type Term } from "../types.ts";

export class Violation extends Error {
  constructor(property: string, detail: string) {
    super(`${property}: ${detail}`);
    this.name = "Violation";
  }
}

export class SafetyChecker {
  readonly #leaders: Map<number, NodeId> = new Map();
  readonly #votes: Map<string, NodeId> = new Map();
  readonly #entries: Map<string, string> = new Map();
  readonly #committed: Map<number, Term> = new Map();
  readonly #states: Map<number, number> = new Map();
  readonly #reads: Map<string, number> = new Map();
  /** The term in which each proposal was made, keyed by the number at the start of its data. */
  readonly #proposed: Map<number, Term> = new Map();
  #highestCommitted = 0;
  readonly counts = { elections: 0, committed: 0, reads: 0, stranded: 0 };

  get highestCommitted(): number {
    return this.#highestCommitted;
  }

  /**
   * Checks election safety (at most one leader per term) and leader completeness (a new leader has all entries that
   * were committed before its election).
   */
  observe(node: RawNode, storage: LogStorage): void {
    if (node.committed > this.#highestCommitted) this.#highestCommitted = node.committed;
    if (node.role !== Role.Leader) return;
    const known = this.#leaders.get(node.term);
    if (known === node.id) return;
    if (known !== undefined) throw new Violation("election safety", `${known} and ${node.id} lead term ${node.term}`);
    this.#leaders.set(node.term, node.id);
    this.counts.elections++;
    for (const [index, term] of this.#committed) {
      // A leader's whole log is durable at the time of its election, so the entries can be read from its storage.
      // Compacted entries are skipped.
      if (index < storage.firstIndex()) continue;
      if (storage.term(index as Index) !== term) {
        throw new Violation("leader completeness", `${node.id} leads term ${node.term} without entry ${term}/${index}`);
      }
    }
  }

  /** Records a granted vote that a node has sent. A node grants at most one vote per term, even across crashes. */
  voted(voter: NodeId, term: Term, candidate: NodeId): void {
    const key = `${voter} ${term}`;
    const known = this.#votes.get(key);
    if (known !== undefined && known !== candidate) {
      throw new Violation("one vote per term", `${voter} voted for ${known} and ${candidate} in term ${term}`);
    }
    this.#votes.set(key, candidate);
  }

  /**
   * Checks log matching by induction: an entry's index and term must determine its content and the term of the
   * preceding entry.
   */
  entryStored(entry: Entry, previousTerm: Term | undefined): void {
    if (previousTerm === undefined) throw new Violation("contiguous log", `entry ${entry.index} follows nothing`);
    const key = `${entry.term}/${entry.index}`;
    const content = `${entry.type} ${previousTerm} ${Buffer.from(entry.data).toString("hex")}`;
    const known = this.#entries.get(key);
    if (known !== undefined && known !== content) {
      throw new Violation("log matching", `entry ${key} is both (${known}) and (${content})`);
    }
    this.#entries.set(key, content);
  }

  /**
   * Records that a normal entry was proposed to a node in term `term`. `proposal` is the number (u32) at the start of
   * the entry's data.
   */
  proposed(proposal: number, term: Term): void {
    this.#proposed.set(proposal, term);
  }

  /**
   * Checks that a proposal is committed only in the term in which it was made. Retries rely on this: once a member has
   * applied an entry of a later term, it can repeat an unapplied proposal without the risk of applying it twice.
   */
  #checkTerm({ type, term, index, data }: Entry): void {
    if (type !== EntryType.Normal || data.length === 0) return;
    const proposal = new DataView(data.buffer, data.byteOffset).getUint32(0);
    const made = this.#proposed.get(proposal);
    if (made === term) return;
    throw new Violation("proposals keep to their term", `one of term ${made} was committed as ${term}/${index}`);
  }

  entryCommitted(entry: Entry): void {
    this.#checkTerm(entry);
    const known = this.#committed.get(entry.index);
    if (known !== undefined && known !== entry.term) {
      throw new Violation("state machine safety", `entries ${known} and ${entry.term} applied at ${entry.index}`);
    }
    if (known === undefined) this.counts.committed++;
    this.#committed.set(entry.index, entry.term);
  }

  /** State machine safety: all nodes have the same state at the same index. */
  stateReached(index: Index, hash: number): void {
    const known = this.#states.get(index);
    if (known !== undefined && known !== hash) {
      throw new Violation("state machine safety", `states ${known} and ${hash} at index ${index}`);
    }
    this.#states.set(index, hash);
  }

  /** Records a read request with the highest index committed so far, which the read index must cover. */
  readRequested(context: Uint8Array): void {
    this.#reads.set(Buffer.from(context).toString("hex"), this.#highestCommitted);
  }

  /** Checks linearizability: the read index must cover everything that any node committed before the request. */
  readCompleted(context: Uint8Array, index: Index): void {
    const needed = this.#reads.get(Buffer.from(context).toString("hex"));
    if (needed === undefined) throw new Violation("reads", "a response to a read that was never requested");
    if (index < needed) throw new Violation("linearizable reads", `answered with ${index}, ${needed} was committed`);
    this.counts.reads++;
  }
}
