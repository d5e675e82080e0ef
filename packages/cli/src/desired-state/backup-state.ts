/** Reads the keys of a range at one moment from a snapshot file, or from what the backup catalog restores. */
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { KeyValue } from "@quorate/api/messages";
import { type Moment, TIME_SLACK_MS } from "@quorate/backups/catalog/archive";
import type { Catalog } from "@quorate/backups/catalog/catalog";
import { positionText } from "@quorate/backups/catalog/explanations";
import type { HistoryBackup } from "@quorate/backups/catalog/history";
import { backupOf } from "@quorate/backups/format/backup-names";
import { isInRange } from "@quorate/backups/reading/past-revisions";
import { isSharedByAll } from "@quorate/host/backups";
import { memberIdsInSnapshot, visitSnapshotRecords } from "@quorate/host/offline-tools";
import { throwIfBroken } from "@quorate/platform";
import { printable } from "@quorate/platform/terminal-text";
import { askCluster, errorOfLines, gatherCatalog, noDestinationText } from "../backup/cluster-catalog.ts";
import { type PointInTime, writePointInTime } from "../backup/point-in-time.ts";
import { selectionOf, sourceOf } from "../backup/source-arguments.ts";
import { CommandError, UsageError } from "../command/errors.ts";
import { FROM_ADVICE, identitiesOf } from "../history/backup-reader.ts";
import { byKeyAndRevision, ExternalSorter, type Version } from "../history/external-sort.ts";
import { doubtsAboutOrigin, isOfReplaced, isOnRecord, writerOf } from "../history/provenance.ts";
import type { PastState, StateRequest } from "./state-request.ts";

interface Snapshot {
  readonly path: string;
  /** Default: its last. */
  readonly revision: number | undefined;
  readonly notes: readonly string[];
  /** The backup that it was built from, with its catalog. Absent for a file that is read by itself. */
  readonly origin?: { readonly catalog: Catalog; readonly backup: HistoryBackup };
}

/** Rejects with CommandError or StoreError. */
export async function stateInBackups(request: StateRequest): Promise<PastState> {
  const identities = await identitiesOf(request.session.values);
  const snapshot = await snapshotFor(request, identities);
  return readSnapshot(snapshot, request, identities).catch(throwFileError);
}

async function snapshotFor(request: StateRequest, identities: readonly string[]): Promise<Snapshot> {
  const { session, moment, flagName } = request;
  const from = session.values.text("from");
  if (from === "none") throw await compactedError(request, "--from none was given");

  const source = from === "" ? null : sourceOf(from, session.io.environment);
  const backup = source === null || source.kind === "destination" ? null : backupOf(source.name);
  const isLocalFile = source?.kind === "file" && !isSharedByAll(source.place);
  if (isLocalFile && (backup === null || moment === null)) {
    if (moment?.timeMs !== undefined) {
      throw new UsageError(`${printable(from)} is no directory with backups, so --${flagName} takes only a revision`);
    }
    return { path: join(source.place, source.name), revision: moment?.revision, notes: [] };
  }

  const wanted = moment ?? (backup && { revision: backup.revision });
  if (wanted === null) throw new UsageError(`say which moment, as in --${flagName} 14:05 or --${flagName} latest`);

  const { place, name } = selectionOf(source);
  return restoreMoment(request, { catalog: await catalogFor(request, place), moment: wanted, name, identities });
}

async function catalogFor(request: StateRequest, place: string | undefined): Promise<Catalog> {
  const { session, reader, output } = request;
  const onWait = (text: string): void => output.notice(text);
  if (reader === null) {
    if (place === undefined) throw errorOfLines([`no member can say where that backup is; ${FROM_ADVICE}`]);
    return gatherCatalog(session, { cluster: null, place, onWait });
  }

  const cluster = await askCluster(session);
  if (place === undefined && cluster.members.length === 0) {
    throw await compactedError(request, `${noDestinationText(cluster)}; ${FROM_ADVICE}`);
  }

  const revisionOfCluster = async (): Promise<number> => (await reader.header()).revision;
  return gatherCatalog(session, { cluster, place, onWait, revisionOfCluster });
}

async function restoreMoment(
  { session, output, flagName }: StateRequest,
  wanted: { catalog: Catalog; moment: Moment; name: string | undefined; identities: readonly string[] },
): Promise<Snapshot> {
  const access = { environment: session.io.environment, directory: tmpdir(), output };
  const result = await writePointInTime({ ...wanted, ...access }).catch(throwFileError);
  if (result.kind === "failed")
    throw errorOfLines(result.lines.map((line) => line.replace("  --to ", `  --${flagName} `)));

  const doubt = doubtAbout(result, wanted.catalog, wanted.moment);
  if (doubt !== null) {
    const offer = `The last certain moment before it is ${positionText(result)}:  --${flagName} ${result.revision}`;
    throw errorOfLines(result.revision === 1 ? [doubt] : [doubt, offer]);
  }

  const notes = [`The keys are read from the backups in ${result.backup.place}.`, ...result.lines];
  return {
    path: result.path,
    revision: result.revision,
    notes,
    origin: { catalog: wanted.catalog, backup: result.backup },
  };
}

/**
 * Returns why a restored store may lack writes from before the moment, as a clause, or null. A restore has no better
 * choice, but a revert would undo those writes.
 */
function doubtAbout(store: PointInTime & { kind: "written" }, { archive }: Catalog, { timeMs }: Moment): string | null {
  if (timeMs === undefined) return null;
  if (store.revision === 1) return "the backups have no write from before that moment";
  if (store.caveats.some(({ kind }) => kind === "ends-early")) return "the backups end before that moment";

  const unread = archive.incrementsAfter(store.backup).filter(({ afterRevision }) => afterRevision >= store.revision);
  const hasEarlierWrite = unread.some(
    (each) => each.timeMs + TIME_SLACK_MS < timeMs && each.revision > each.afterRevision,
  );
  return hasEarlierWrite
    ? 'the times in the backups are out of order, as after a wrong clock; "quorate history" shows the revisions'
    : null;
}

async function readSnapshot(
  snapshot: Snapshot,
  request: StateRequest,
  identities: readonly string[],
): Promise<PastState> {
  const { path, revision: wanted = Infinity } = snapshot;
  const lastVersions = new ExternalSorter<"">(byKeyAndRevision, { isThinned: true });
  const count = request.output.counter("reading");
  const visit = (record: Version): void => {
    if (record.modRevision > wanted || !isInRange(record.key, request.range)) return;

    lastVersions.add(record, "");
    count();
  };

  try {
    const read = await visitSnapshotRecords(path, visit, identities);
    const oldest = Math.max(1, read.compactRevision);
    const newest = Math.max(oldest, read.revision);
    const revision = snapshot.revision ?? newest;
    if (revision < oldest || revision > newest) {
      throw errorOfLines([`${path} has the revisions from ${oldest} to ${newest}, and not ${revision}`]);
    }

    const notes = snapshot.notes.length > 0 ? snapshot.notes : [`That is revision ${revision} of ${path}.`];
    return {
      revision,
      notes: notes.map(printable),
      doubts: () => doubtsAboutSnapshot({ ...snapshot, revision }, request, identities),
      keys: () => existing(lastVersions),
      close: () => lastVersions.close(),
    };
  } catch (error) {
    lastVersions.close();
    throw error;
  }
}

async function doubtsAboutSnapshot(
  { path, revision, origin }: Snapshot & { readonly revision: number },
  { session, reader, output }: StateRequest,
  identities: readonly string[],
): Promise<string[]> {
  if (origin !== undefined && isOnRecord(origin.catalog, origin.backup, revision)) return [];

  const writer =
    origin !== undefined && isOfReplaced(origin.catalog, origin.backup)
      ? "replaced"
      : await writerOf(session, await memberIdsInSnapshot(path, identities).catch(throwFileError));

  const past = {
    name: origin?.backup.name ?? path,
    revision,
    writer,
    scan: (visit: (record: KeyValue) => void) => visitSnapshotRecords(path, visit, identities).catch(throwFileError),
  };
  return doubtsAboutOrigin(reader!, past, output);
}

function* existing(versions: Iterable<Version>): Generator<Version> {
  for (const version of versions) {
    if (version.createRevision !== 0) yield version;
  }
}

async function compactedError({ reader }: StateRequest, why: string): Promise<CommandError> {
  const { compactRevision } = await reader!.bounds();
  return errorOfLines([
    `that moment is not found in the history, which begins at revision ${compactRevision || 1}, and ${why}`,
  ]);
}

function throwFileError(error: Error): never {
  throwIfBroken(error);
  throw error instanceof CommandError ? error : errorOfLines([error.message]);
}
