/**
 * Checks the revisions in client responses. Revisions number the changes of the whole store, so they order operations
 * on different keys, which a per-key check cannot verify. Used by the simulator and the fault tests.
 *
 * Responses are checked against each other and against the store's events. Watchers must receive those events exactly
 * once and in order:
 *
 *   session from 1:  [2 3] [4]       disconnected
 *   session from 5:  [5] [6 6 7]     disconnected          numbers are revisions, brackets are responses
 *   session from 8:  [8 9]
 *
 * The caller passes all events, as read from the store at the end, and everything that each watcher received over all
 * its connections.
 */
import {
  changedStore,
  describeFound,
  describeOperation,
  type Found,
  type Operation,
  valueWritten,
} from "./operation.ts";

export type RevisionVerdict =
  | { readonly kind: "ok" }
  /** `explanation` describes the violation and lists the operations that prove it. */
  | { readonly kind: "illegal"; readonly explanation: string };

/**
 * Checks that the revisions in the responses agree with each other:
 *
 * - No two successful writes have the same revision.
 * - If operation B began after operation A returned, B's revision is at least A's. If B changed the store, it is
 *   higher.
 * - The mod revision that a read returns is not above the revision in the read's response header.
 * - If the history has the write that was made at that mod revision, the read returns that write's key and value.
 */
export function checkRevisions(history: readonly Operation[]): RevisionVerdict {
  const known = history.filter((operation) => operation.return !== null);
  return checkWrittenOnce(known) ?? checkRealTime(known) ?? { kind: "ok" };
}

function checkWrittenOnce(known: readonly Operation[]): RevisionVerdict | null {
  const writes = new Map<number, Operation>();
  for (const operation of known) {
    if (!changedStore(operation)) continue;
    const { revision } = operation.output!;
    const other = writes.get(revision);
    if (other !== undefined) return illegal(`two writes at revision ${revision}`, other, operation);
    writes.set(revision, operation);
  }
  for (const operation of known) {
    const found = foundBy(operation);
    if (found === null) continue;
    if (found.modRevision > operation.output!.revision) return illegal("a read of its own future", operation);
    const write = writes.get(found.modRevision);
    if (write === undefined) continue;
    if (write.input.key !== operation.input.key || valueWritten(write.input) !== found.value) {
      return illegal("a read that found what the write of that revision did not write", write, operation);
    }
  }
  return null;
}

function checkRealTime(known: readonly Operation[]): RevisionVerdict | null {
  const byReturn = [...known].sort((a, b) => a.return! - b.return!);
  const byCall = [...known].sort((a, b) => a.call - b.call);
  let highest: Operation | null = null;
  let returned = 0;
  for (const operation of byCall) {
    for (; returned < byReturn.length && byReturn[returned]!.return! < operation.call; returned++) {
      const earlier = byReturn[returned]!;
      if (highest === null || earlier.output!.revision > highest.output!.revision) highest = earlier;
    }
    if (highest === null) continue;
    const { revision } = operation.output!;
    const least = highest.output!.revision + (changedStore(operation) ? 1 : 0);
    if (revision < least) return illegal("a revision that goes back in time", highest, operation);
  }
  return null;
}

/**
 * Checks the clients' responses against `events`, the complete list of the store's changes in revision order:
 *
 * - Each successful write matches the event at its revision.
 * - Each read returns what the events up to its revision have left in the key.
 * - Each event was requested by some client. For this check `history` must contain every write, including those that
 *   got no response.
 */
export function checkAgainstEvents(history: readonly Operation[], events: readonly WatchEvent[]): RevisionVerdict {
  const byKey = Map.groupBy(events, ({ key }) => key);
  const byRevision = new Map(events.map((event) => [`${event.revision}/${event.key}`, event]));
  const explained = new Set<WatchEvent>();
  const unknown = new Set<string>();
  for (const operation of history) {
    const { input, output } = operation;
    if (output === null) {
      if (input.kind !== "get") unknown.add(`${input.key}=${JSON.stringify(valueWritten(operation.input))}`);
      continue;
    }
    if (changedStore(operation)) {
      const event = byRevision.get(`${output.revision}/${input.key}`);
      if (event === undefined) return illegal("an acknowledged write that is not in the store's history", operation);
      if (event.value !== valueWritten(operation.input)) {
        return illegal(`an acknowledged write whose event says ${event.value}`, operation);
      }
      explained.add(event);
    } else {
      const last = lastUpTo(byKey.get(input.key) ?? [], output.revision);
      const truth = last === null || last.value === null ? null : { value: last.value, modRevision: last.revision };
      // A transaction that succeeds and changes nothing has deleted an absent key.
      const observed = output.kind === "txn" && output.succeeded ? null : foundBy(operation);
      if (truth?.value !== observed?.value || truth?.modRevision !== observed?.modRevision) {
        return illegal(`a read of what was ${describeFound(truth)} at its revision`, operation);
      }
    }
  }
  for (const event of events) {
    if (explained.has(event) || unknown.has(`${event.key}=${JSON.stringify(event.value)}`)) continue;
    return { kind: "illegal", explanation: `nobody asked for ${event.key} = ${event.value} at ${event.revision}` };
  }
  return { kind: "ok" };
}

function lastUpTo(events: readonly WatchEvent[], revision: number): WatchEvent | null {
  let low = 0;
  let high = events.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (events[middle]!.revision <= revision) low = middle + 1;
    else high = middle;
  }
  return events[low - 1] ?? null;
}

function foundBy({ output }: Operation): Found | null {
  return output?.kind === "get" || output?.kind === "txn" ? output.found : null;
}

function illegal(claim: string, ...operations: readonly Operation[]): RevisionVerdict {
  return { kind: "illegal", explanation: [claim, ...operations.map((o) => `  ${describeOperation(o)}`)].join("\n") };
}

/** One change of one key. A revision has several if one transaction changed several keys. */
export interface WatchEvent {
  readonly revision: number;
  readonly key: string;
  /** Null if the key was deleted. */
  readonly value: string | null;
}

/** Everything that one watcher received, with one session for each connection. */
export interface Watched {
  /** Names the watcher in a verdict. */
  readonly name: string;
  readonly sessions: readonly WatchSession[];
}

export interface WatchSession {
  /** The first revision that the watcher asked for. */
  readonly startRevision: number;
  /** The events of each response, in the order received. */
  readonly responses: readonly (readonly WatchEvent[])[];
}

export type WatchVerdict =
  { readonly kind: "ok" } | { readonly kind: "illegal"; readonly watcher: string; readonly explanation: string };

/**
 * Checks that each watcher received all of `history`, from the start revision of its first session.
 *
 * @param history every event that matches the watchers' requests, in revision order, and within one revision in the
 * order in which the store reports them.
 * @param through the revision that every watcher must have reached. Later events are optional. Default: the last
 * revision.
 */
export function checkWatchers(
  history: readonly WatchEvent[],
  watchers: readonly Watched[],
  through: number = history.at(-1)?.revision ?? 0,
): WatchVerdict {
  for (const watched of watchers) {
    const explanation = wrongWith(history, watched.sessions, through);
    if (explanation !== null) return { kind: "illegal", watcher: watched.name, explanation };
  }
  return { kind: "ok" };
}

function wrongWith(history: readonly WatchEvent[], sessions: readonly WatchSession[], through: number): string | null {
  const start = sessions[0]?.startRevision ?? 0;
  let next = history.findIndex(({ revision }) => revision >= start);
  if (next === -1) next = history.length;
  for (const [number, { startRevision, responses }] of sessions.entries()) {
    const where = `session ${number + 1}, from ${startRevision}`;
    for (const events of responses) {
      for (const event of events) {
        const expected = history[next];
        if (event.revision < startRevision) return `${where}: ${describe(event)} is before the start`;
        if (expected === undefined || !isSame(event, expected))
          return `${where}: ${misplaced(event, expected, history, next)}`;
        next++;
      }
      const last = events.at(-1);
      const following = history[next];
      if (last !== undefined && following?.revision === last.revision) {
        return `${where}: a response ends within revision ${last.revision}, before ${describe(following)}`;
      }
    }
  }
  const expected = history[next];
  return expected !== undefined && expected.revision <= through ? `never saw ${describe(expected)}` : null;
}

function misplaced(
  event: WatchEvent,
  expected: WatchEvent | undefined,
  history: readonly WatchEvent[],
  next: number,
): string {
  const at = history.findIndex((other) => isSame(other, event));
  const what = at === -1 ? "which never happened" : at < next ? "again" : "too early";
  return `saw ${describe(event)} ${what}, ${expected === undefined ? "when nothing more" : describe(expected)} was due`;
}

function isSame(a: WatchEvent, b: WatchEvent): boolean {
  return a.revision === b.revision && a.key === b.key && a.value === b.value;
}

function describe({ revision, key, value }: WatchEvent): string {
  return `${value === null ? `the delete of ${key}` : `${key} = ${value}`} at ${revision}`;
}
