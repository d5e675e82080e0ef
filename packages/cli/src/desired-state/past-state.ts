/**
 * Reads the keys of a range at one moment, for `export` and `revert`: from the member's history if that has the moment, and
 * otherwise from the backups (backup-state.ts). A time that is known to be ambiguous is refused.
 */
import { CompactedError } from "@quorate/client";
import { zonedTimeText } from "@quorate/platform/formats";
import { CommandError } from "../command/errors.ts";
import { changesOf } from "../history/change-stream.ts";
import { byKeyAndRevision, ExternalSorter } from "../history/external-sort.ts";
import { type HistoryReader, retryIfCompacted } from "../history/history-reader.ts";
import { namesBackups, type PastState, type StateRequest } from "./state-request.ts";

/** Rejects with CommandError or StoreError. */
export async function stateAt(request: StateRequest): Promise<PastState> {
  const { session, reader, moment, output } = request;
  if (reader === null || namesBackups(session.values)) return fromBackups(request);
  if (moment === null) {
    return retryIfCompacted(output, async () => fromHistory(reader, (await reader.header()).revision, request));
  }

  const revision = moment.timeMs === undefined ? moment.revision! : await revisionAt(reader, moment.timeMs, request);
  if (revision === null) return fromBackups(request);

  try {
    return await fromHistory(reader, revision, request);
  } catch (error) {
    if (!(error instanceof CompactedError)) throw error;
    return fromBackups({ ...request, moment: { revision } });
  }
}

async function fromBackups(request: StateRequest): Promise<PastState> {
  return (await import("./backup-state.ts")).stateInBackups(request);
}

/** Resolves with the revision that has the range as it was at `timeMs`, or with null if compacted history must tell. */
async function revisionAt(reader: HistoryReader, timeMs: number, { flagName }: StateRequest): Promise<number | null> {
  const around = await reader.moment(timeMs + 1);
  if (around === null) {
    const hint = `give a revision in place of the time, as in --${flagName} 5120`;
    throw refusal("this member records no revision times: it runs etcd", hint);
  }

  const { header, revisionBefore, revisionAfter, compactRevision } = around;
  const beforeFirstLater = revisionAfter === 0 ? header!.revision : revisionAfter - 1;
  if (beforeFirstLater === 1) {
    const hint = `--${flagName} 1 means the empty store, and --from reads the backups of an earlier cluster`;
    throw refusal(`${zonedTimeText(timeMs)} is before this cluster's first write`, hint);
  }
  if (revisionBefore === beforeFirstLater) return revisionBefore;

  // The revisions between these have no time, or times out of order. That matters only if they have changed the range.
  const earliest = Math.max(1, Math.min(revisionBefore, beforeFirstLater));
  const latest = Math.max(revisionBefore, beforeFirstLater);
  if (earliest < compactRevision) return null;

  for await (const _ of changesOf(reader, { firstRevision: earliest + 1, lastRevision: latest })) {
    const hint = `choose a revision from --${flagName} ${earliest} to --${flagName} ${latest}; "quorate diff" shows what they changed`;
    throw refusal(`the changes around ${zonedTimeText(timeMs)} have no times, or times that are out of order`, hint);
  }
  return latest;
}

/** Rejects with CompactedError. */
async function fromHistory(reader: HistoryReader, revision: number, request: StateRequest): Promise<PastState> {
  const current = (await reader.header()).revision;
  if (revision > current) {
    const hint = `a number is a revision; a time is written as 14:05, 1h or @${revision}`;
    throw refusal(`revision ${revision} is in the future: the store is at ${current}`, hint);
  }

  const rows = new ExternalSorter<"">(byKeyAndRevision);
  const count = request.output.counter("reading");
  try {
    for await (const page of reader.keysAt(revision)) {
      for (const version of page) {
        rows.add(version, "");
        count();
      }
    }

    const timeMs = request.moment?.timeMs ?? (await reader.stamps([revision])).get(revision)?.timeMs ?? 0;
    const when = timeMs === 0 ? "" : ` (${zonedTimeText(timeMs)})`;
    return {
      revision,
      notes: [`That is revision ${revision}${when}.`],
      doubts: async () => [],
      keys: () => rows,
      close: () => rows.close(),
    };
  } catch (error) {
    rows.close();
    throw error;
  }
}

function refusal(message: string, hint: string): CommandError {
  return new CommandError(message, { cause: new Error(hint) });
}
