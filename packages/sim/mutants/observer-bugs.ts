/**
 * Mutants that inject bugs into observers and into the members' side of replication streams. They need runs with
 * observers.
 */
import { type Edit, HARD_SECONDS, type Mutant } from "./mutant.ts";

const REPLICATION_SENDER = "member/src/observer/replication-sender.ts";
const UPSTREAM = "member/src/observer/upstream.ts";

function mutant(name: string, fault: string, losesData: boolean, ...edits: Edit[]): Mutant {
  return { id: `observer-${name}`, fault, losesData, needsObservers: true, edits };
}

/** Returns edits that make the upstream member send entries up to `limit` instead of the applied index. */
function sendsUpTo(limit: string): Edit[] {
  return [
    {
      file: REPLICATION_SENDER,
      find: "session.sentIndex < consensus.appliedIndex",
      put: `session.sentIndex < ${limit}`,
    },
    { file: REPLICATION_SENDER, find: "index(consensus.appliedIndex + 1)", put: `index(${limit} + 1)` },
  ];
}

export const OBSERVERS: readonly Mutant[] = [
  mutant(
    "gets-unapplied",
    "An upstream member sends its in-memory log up to the commit index, applied or not.",
    false,
    ...sendsUpTo("Math.min(consensus.commitIndex, logStorage.lastIndex())"),
  ),
  mutant(
    "gets-uncommitted",
    "An upstream member sends its entire log, including uncommitted entries.",
    true,
    ...sendsUpTo("logStorage.lastIndex()"),
  ),
  mutant(
    "read-without-round",
    "A leader gives an observer a read index without confirmation by a quorum.",
    false,
    {
      file: REPLICATION_SENDER,
      find: "consensus.read({",
      put: "((waiter) => (consensus.isLeader ? waiter.readReady() : consensus.read(waiter)))({",
    },
    {
      file: REPLICATION_SENDER,
      find: "if (lastIndex > consensus.appliedIndex || term > consensus.term) this.#markDiverged(session);",
      put: "",
    },
  ),
  mutant("quorum-read-of-one", "An observer accepts a leader's commit index without a quorum in its term.", false, {
    file: "member/src/observer/quorum-read.ts",
    find: "count > voters.length / 2 ? commitIndex : null",
    put: "commitIndex",
  }),
  mutant(
    "read-without-wait",
    "An observer serves a confirmed read without waiting for the entries up to the read index.",
    false,
    {
      file: UPSTREAM,
      find: "message.index = index(readIndex);",
      put: "message.index = index(Math.min(readIndex, consensus.lastEntry.index));",
    },
  ),
  mutant(
    "relayed-in-any-term",
    "A member forwards an observer's proposals in a later term, in which they are also proposed again.",
    true,
    {
      file: REPLICATION_SENDER,
      find: "consensus.relay(message.entries, message.term)",
      put: "consensus.relay(message.entries, 0)",
    },
  ),
  mutant("overlap-kept", "An observer does not skip the entries of a frame that it already has.", false, {
    file: UPSTREAM,
    find: "knownCount === 0 ? entries : entries.slice(knownCount)",
    put: "entries",
  }),
  mutant(
    "window-never-freed",
    "An upstream member does not free its flow-control window when the observer has stored the entries.",
    false,
    {
      file: REPLICATION_SENDER,
      find: "session.window.freeUpTo(index(session.progress.storedIndex));",
      put: "",
    },
  ),
  mutant("stopped-source-kept", "An observer keeps an upstream member that has stopped sending.", false, {
    file: UPSTREAM,
    find: "if (connection === this.#source && !status.isFeeding) this.#source = null;",
    put: "",
  }),
  {
    ...mutant(
      "one-donor",
      "An observer keeps requesting a database from the same donor, however often that fails.",
      false,
      {
        file: "member/src/observer/database-fetch.ts",
        find: "this.#failures.set(donor, this.#failuresOf(donor) + 1);",
        put: ";",
      },
    ),
    allowedSeconds: HARD_SECONDS,
  },
  mutant("silent-line-kept", "An observer keeps a replication stream that has silently failed.", false, {
    file: "member/src/observer/member-connection.ts",
    find: 'this.#end("no data received before the timeout");',
    put: "",
  }),
  mutant("silent-feed-kept", "A member keeps the replication stream of an observer that is gone.", false, {
    file: REPLICATION_SENDER,
    find: 'this.#end(session, "no data received before the timeout");',
    put: ";",
  }),
  mutant("history-unchecked", "A member assumes that any observer's log is a prefix of its own.", false, {
    file: REPLICATION_SENDER,
    find: "if (!containsPosition(this.#deps, position)) this.#markDiverged(session);",
    put: "",
  }),
];
