/**
 * Helm records each version of a release in a Secret or ConfigMap, and the last record gives the release's status. A plan
 * brings records back as they were. It is incomplete if the release has changed since, or is one that Helm has uninstalled.
 */
import type { DeletionHistory } from "./deletion-history.ts";
import { type ApiObject, objectOf } from "./object-fields.ts";
import type { CreateStep, Plan } from "./plan.ts";
import { haveSameData } from "./resource-rules.ts";
import { type Place, placeOf } from "./storage-keys.ts";

/** Returns the wanted objects among the selected ones, by path. */
export type ReadObjects = (isWanted: (place: Place) => boolean) => ReadonlyMap<string, ApiObject>;

interface ReleaseRecord {
  readonly place: Place;
  readonly object: ApiObject;
  /** NAMESPACE/NAME. */
  readonly release: string;
  readonly version: number;
}

const RECORD_NAME = /^sh\.helm\.release\.v1\.(?<name>.+)\.v(?<version>\d+)$/;

const CHANGED =
  'they are records of a Helm release that has changed since they were deleted. "quorate revert" takes a whole release back';

/** For `undelete`. Holds back each record whose release has got another record, or another status, since its deletion. */
export function holdBackChangedReleases(plan: Plan, history: DeletionHistory, readPresent: ReadObjects): void {
  const returning = plan.steps.filter(
    (step): step is CreateStep => step.action === "create" && recordOf(step.place, step.object) !== null,
  );
  if (returning.length === 0) return;

  const changedRevisions = new Map<string | undefined, number>();
  const noteChange = (place: Place, revision: number): void => {
    const release = parseName(place)?.release;
    changedRevisions.set(release, Math.max(revision, changedRevisions.get(release) ?? 0));
  };
  for (const { place, deletion } of returning) noteChange(place, deletion.appearedRevision);
  for (const { place, object } of withoutRestored(readRecords(readPresent), history)) {
    noteChange(place, Number(object.metadata.resourceVersion));
  }

  const held = returning.filter(
    ({ place, deletion }) => changedRevisions.get(parseName(place)?.release)! > deletion.firstRevision,
  );
  for (const { place } of held) plan.miss(place, CHANGED);
  plan.steps = plan.steps.filter((step) => !held.includes(step as CreateStep));
}

/** A record that a stopped run has brought back as it was is no change. */
function withoutRestored(records: readonly ReleaseRecord[], history: DeletionHistory): ReleaseRecord[] {
  const deletions = records.flatMap(({ place }) => history.deletionsAt(place.path).slice(-1));
  const deleted = history.objectsBefore(new Map(deletions.map((deletion) => [deletion.key.place.path, deletion])));
  const earlier = new Map(deleted.map(({ deletion, before }) => [deletion.key.place.path, objectOf(before)]));

  return records.filter(
    ({ place, object }) => !earlier.get(place.path) || !haveSameData(object, earlier.get(place.path)!),
  );
}

/**
 * Makes the plan incomplete if it leaves a release that Helm refuses to upgrade. `helm uninstall` marks the last record before
 * it deletes anything. `read` gives the records that stay beside those that the plan writes.
 */
export function checkUninstalls(plan: Plan, read: ReadObjects, advice: string): void {
  const returning = new Set(
    plan.steps.flatMap((step) => (step.action === "create" ? (releaseOf(step.object) ?? []) : [])),
  );
  const written = plan.steps.flatMap((step) => ("object" in step ? (recordOf(step.place, step.object) ?? []) : []));
  if (returning.size === 0 && written.length === 0) return;

  const records = [...readRecords(read), ...written].sort((a, b) => a.version - b.version);
  const lastRecords = new Map(records.map((record) => [record.release, record]));

  for (const [release, last] of lastRecords) {
    const status = last.object.metadata.labels?.status;
    // An uninstalled release without its objects is what --keep-history leaves.
    const isUnfinished = status === "uninstalling" && (returning.has(release) || written.includes(last));
    const isRevived = status === "uninstalled" && returning.has(release);
    if (isUnfinished || isRevived)
      plan.lack(last.place, `Helm was told to uninstall this release, and will not upgrade it. ${advice}`);
  }
}

function readRecords(read: ReadObjects): ReleaseRecord[] {
  return [...read((place) => parseName(place) !== null)].flatMap(
    ([path, object]) => recordOf(placeOf(path), object) ?? [],
  );
}

/** Returns the release whose uninstall deletes the object, as NAMESPACE/NAME, or null. */
function releaseOf({ metadata: { annotations } }: ApiObject): string | null {
  const name = annotations?.["meta.helm.sh/release-name"];
  const outlivesRelease = annotations?.["helm.sh/resource-policy"] === "keep";
  if (name === undefined || outlivesRelease) return null;

  return `${annotations?.["meta.helm.sh/release-namespace"]}/${name}`;
}

/** Returns null unless the object is a record. */
function recordOf(place: Place, object: ApiObject): ReleaseRecord | null {
  const name = parseName(place);
  return name === null || object.metadata.labels?.owner !== "helm" ? null : { place, object, ...name };
}

/** Returns null unless the place is named like a record. */
function parseName(place: Place): { release: string; version: number } | null {
  if (place.resource !== "secrets" && place.resource !== "configmaps") return null;

  const parts = RECORD_NAME.exec(place.name)?.groups;
  return parts === undefined ? null : { release: `${place.namespace}/${parts.name}`, version: Number(parts.version) };
}
