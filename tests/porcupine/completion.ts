/**
 * Decides what became of the writes that got no response. Such a write may take effect at any time after its call, or
 * never. A history is linearizable if some completion of it is, in which each of these writes is either dropped or given
 * a response. A search through all completions is exponential, so the store's watch events choose one.
 *
 * The events are not trusted. Acknowledged operations are never changed, and a write is completed at most once, with
 * its own request and call time. So wrong events can make a linearizable history fail, but no other history pass.
 */
import { changedStore, type KvInput, type KvOutput, type Operation, type WatchEvent } from "@quorate/sim";

/** Returns a history in which every operation has a response. No two writes of a key may have the same value. */
export function complete(history: readonly Operation[], events: readonly WatchEvent[]): Operation[] {
  const eventsByKey = Map.groupBy(events, ({ key }) => key);
  return [...Map.groupBy(history, ({ input }) => input.key)].flatMap(([key, operations]) =>
    completeKey(operations, eventsByKey.get(key) ?? []),
  );
}

function completeKey(history: readonly Operation[], events: readonly WatchEvent[]): Operation[] {
  const acknowledged = history.filter(({ output }) => output !== null);
  const pending = history.filter(({ output }) => output === null).sort((a, b) => a.call - b.call);
  const explained = new Set(acknowledged.filter(changedStore).map(({ output }) => output!.revision));
  const completed: Operation[] = [];
  for (const [i, event] of events.entries()) {
    if (explained.has(event.revision)) continue;
    const later = acknowledged.filter(({ output }) => output!.revision >= event.revision);
    // No response depends on this event or on those after it.
    if (later.length === 0) break;
    // The write took effect before any client saw its revision.
    const deadline = later.reduce((earliest, operation) => Math.min(earliest, operation.return!), Infinity);
    const causes = pending.filter(({ call, input }) => call <= deadline && mayCause(input, event, events[i - 1]));
    // A transaction fits only this event, whereas an unconditional delete may be needed for a later one.
    const cause = causes.find(({ input }) => input.kind === "txn") ?? causes[0];
    if (cause === undefined) continue;
    pending.splice(pending.indexOf(cause), 1);
    completed.push({ ...cause, return: deadline, output: successOf(cause.input, event.revision) });
  }
  return [...acknowledged, ...completed];
}

function mayCause(input: KvInput, { value }: WatchEvent, previous: WatchEvent | undefined): boolean {
  if (input.kind === "get") return false;
  if (input.kind === "put") return value === input.value;
  if (input.kind === "delete") return value === null;
  if (value !== input.write) return false;
  if (input.compare.target === "value") return input.compare.value === previous?.value;
  return input.compare.modRevision === (previous === undefined || previous.value === null ? 0 : previous.revision);
}

function successOf({ kind }: KvInput, revision: number): KvOutput {
  if (kind === "txn") return { kind, revision, succeeded: true, found: null };
  return kind === "delete" ? { kind, revision, deleted: 1 } : { kind: "put", revision };
}
