/**
 * Streams the changes to a key range between two revisions, using a watch that stops at the last revision.
 *
 * One revision may have deleted millions of keys. So the watch asks for fragmented responses and for no previous
 * values. After a stream failure, it can resume in the middle of a revision.
 *
 * The stream is complete at the first event past the last revision, or when the member responds to a progress request.
 * A member sends that response only after it has sent all history.
 */
import { FilterType, TOO_MANY_WATCH_EVENTS } from "@quorate/api";
import { type KeyValue, WatchResponse } from "@quorate/api/messages";
import { CompactedError, type StoreError } from "@quorate/client";
import { methods } from "@quorate/client/cluster";
import { Reader } from "@quorate/protobuf";
import { CommandError } from "../command/errors.ts";
import type { HistoryReader } from "./history-reader.ts";

export interface RevisionRange {
  readonly firstRevision: number;
  /** The last revision whose changes are streamed. A caller that gives a future one may lower it later. */
  readonly lastRevision: number;
  readonly isDeletionsOnly?: boolean;
  /** Called whenever the member has sent all changes so far. A compaction cannot overtake the stream from then on. */
  caughtUp?(): void;
}

const PROGRESS_MS = 50;
/** A fragment of 2 MiB may have tens of thousands of events, which take ten times that much memory when decoded. */
const DECODED_EVENTS_MAX = 1000;
const EVENT_TAG = WatchResponse.fields.find(({ property }) => property === "events")!.tag;
/** The maximum number of consecutive streams that may fail without delivering a change. */
const STREAM_FAILURES_MAX = 5;
const TOO_LARGE_ADVICE =
  "Save a snapshot before that history is compacted. Then use longer prefixes, or give the member more memory";

/**
 * Yields the changes in order, each exactly once. A deletion has version 0. Rejects with CompactedError, another
 * StoreError or CommandError.
 */
export async function* changesOf(reader: HistoryReader, revisions: RevisionRange): AsyncGenerator<KeyValue[]> {
  /**
   * The resume position: the revision of the last yielded change, and how many changes of that revision were yielded.
   */
  let revision = revisions.firstRevision;
  let count = 0;
  for (let failures = 1; revision <= revisions.lastRevision; failures++) {
    let repeated = count;
    let reason = "the member closed it";
    for await (const response of responsesOf(reader, { ...revisions, firstRevision: revision })) {
      if (response instanceof Error) {
        reason = response.message;
        break;
      }
      const { lastRevision } = revisions;
      const { header, created, canceled, cancelReason, compactRevision, events } = response;
      const isTooLarge = compactRevision > 0 && cancelReason.startsWith(TOO_MANY_WATCH_EVENTS);
      if (isTooLarge) throw new CommandError(`the member has ${cancelReason}. ${TOO_LARGE_ADVICE}`);
      if (compactRevision > 0) throw new CompactedError(`revision ${revision} was compacted`, { code: "OUT_OF_RANGE" });
      if (canceled) {
        reason = cancelReason;
        break;
      }
      const isProgress = !created && events.length === 0;
      const beginsInFuture = created && header!.revision < revision;
      if (isProgress || beginsInFuture) revisions.caughtUp?.();
      if (isProgress && header!.revision >= lastRevision) return;

      const fresh = events.slice(repeated).map(({ kv }) => kv!);
      repeated = Math.max(0, repeated - events.length);
      const wanted = fresh.filter(({ modRevision }) => modRevision <= lastRevision);
      for (const { modRevision } of wanted) {
        count = modRevision === revision ? count + 1 : 1;
        revision = modRevision;
        failures = 0;
      }
      if (wanted.length > 0) yield wanted;
      if (wanted.length < fresh.length) return;
    }
    if (failures === STREAM_FAILURES_MAX) throw new CommandError(`the watch of the history fails: ${reason}`);
    // Make a unary call before opening a new watch stream, because the stream would wait forever for an unreachable
    // member. The unary call has a timeout, and also refreshes an expired auth token.
    await reader.header();
  }
}

/**
 * Yields the responses of one watch, followed by the stream's error, if any. The stream is paused while the consumer is
 * busy (backpressure).
 */
async function* responsesOf(
  { cluster, range }: HistoryReader,
  revisions: RevisionRange,
): AsyncGenerator<WatchResponse | StoreError> {
  // Queue responses in encoded form: a decoded response with many short keys takes many times more memory.
  const waiting: (Buffer | StoreError | null)[] = [];
  let wake = (): void => {};
  const stream = cluster.stream(methods.watch, {
    message(buffer, start, end) {
      waiting.push(Buffer.from(buffer.subarray(start, end)));
      stream.pause();
      wake();
    },
    ended(error) {
      waiting.push(error);
      wake();
    },
  });
  const filters = revisions.isDeletionsOnly === true ? [FilterType.NOPUT] : [];
  stream.send({ createRequest: { ...range, startRevision: revisions.firstRevision, filters, fragment: true } });
  let isCreated = false;
  let silentMs = 0;
  try {
    for (;;) {
      const next = waiting.shift();
      if (next === null) return;
      if (next !== undefined) {
        isCreated = true;
        silentMs = 0;
        if (next instanceof Error) yield next;
        else yield* decodeInParts(next);
        continue;
      }
      if (!isCreated && silentMs > cluster.timeoutMs) return;
      stream.resume();
      if (waiting.length > 0) continue;
      await new Promise<void>((resolve) => {
        const timer = cluster.platform.timers.after(PROGRESS_MS, () => {
          silentMs += PROGRESS_MS;
          if (isCreated) stream.send({ progressRequest: {} });
          resolve();
        });
        wake = () => {
          timer.cancel();
          resolve();
        };
      });
    }
  } finally {
    stream.cancel();
  }
}

/** Decodes a response as several, which are cut between two events. Only the first has the header. */
function* decodeInParts(bytes: Uint8Array): Generator<WatchResponse> {
  const fields = new Reader();
  fields.reset(bytes, 0, bytes.length);
  let partStart = 0;
  let eventCount = 0;

  while (fields.position < bytes.length) {
    const fieldStart = fields.position;
    const tag = fields.tag();
    fields.skip(tag);
    if (tag === EVENT_TAG) eventCount++;
    if (eventCount <= DECODED_EVENTS_MAX) continue;

    yield WatchResponse.decode(bytes, partStart, fieldStart);
    partStart = fieldStart;
    eventCount = 1;
  }
  yield WatchResponse.decode(bytes, partStart);
}
