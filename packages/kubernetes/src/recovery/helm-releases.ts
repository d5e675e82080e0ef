/**
 * Checks that a plan brings back no release that Helm refuses to upgrade, and no old record that hides a deployed release.
 *
 * Helm records each version of a release in a Secret or ConfigMap. `helm uninstall` marks the last record, deletes the
 * objects, and then deletes the records, unless it has --keep-history. The last record gives the release's status.
 */
import type { ApiObject } from "./object-fields.ts";
import type { Plan } from "./plan.ts";
import { type Place, placeOf } from "./storage-keys.ts";

/** Returns the wanted objects among the selected ones, by path. */
type ReadObjects = (isWanted: (place: Place) => boolean) => ReadonlyMap<string, ApiObject>;

interface ReleaseRecord {
  readonly place: Place;
  /** NAMESPACE/NAME. */
  readonly release: string;
  readonly version: number;
  readonly status: string | undefined;
}

/** A release of which a plan creates an object, or writes a record. */
interface Release {
  readonly doObjectsReturn: boolean;
  /** The records that the plan writes. */
  readonly written: readonly ReleaseRecord[];
  /** The records that were read from the store. */
  readonly stored: readonly ReleaseRecord[];
}

const RECORD_NAME = /^sh\.helm\.release\.v1\.(?<name>.+)\.v(?<version>\d+)$/;

const WOULD_HIDE = "they are Helm's records, and would hide the release that is deployed now";
const REVERT_ADVICE = '"quorate revert" undoes an uninstall, with a --to before it began';

/**
 * For `undelete`. Leaves out the records that would hide a deployed release, and makes the plan incomplete if it brings
 * back an uninstalled one. `restored` has the paths of the records that an earlier run has brought back.
 */
export function checkRecoveredReleases(plan: Plan, readPresent: ReadObjects, restored: ReadonlySet<string>): void {
  for (const release of releasesOf(plan, readPresent)) {
    const hiding = hidingRecordsOf(release, restored);
    if (hiding.length > 0) leaveOut(plan, hiding);

    const written = release.written.filter((record) => !hiding.includes(record));
    checkUninstall(plan, { ...release, written });
  }
}

/** For `revert`. Makes the plan incomplete if it goes back to a moment within an uninstall. */
export function checkRevertedReleases(plan: Plan, readPast: ReadObjects): void {
  for (const { stored } of releasesOf(plan, readPast)) {
    const last = lastOf(stored);
    if (last?.status !== "uninstalling") continue;

    plan.lack(
      last.place,
      "by then Helm had begun to uninstall this release, and will not upgrade it. Give an earlier --to",
    );
  }
}

/**
 * Returns the written records that would follow those of a deployed release. They are of an earlier installation, or of
 * an unfinished operation. Failed upgrades alone hide nothing, and `helm rollback` counts back from their records.
 */
function hidingRecordsOf({ written, stored }: Release, restored: ReadonlySet<string>): ReleaseRecord[] {
  // A restored record is taken to belong to the same installation as the written ones.
  const isDeployed = stored.some(({ place, status }) => status === "deployed" && !restored.has(place.path));
  if (!isDeployed) return [];

  const lastVersion = lastOf(stored)!.version;
  const following = written.filter(({ version }) => version > lastVersion);
  return following.every(({ status }) => status === "failed") ? [] : following;
}

function leaveOut(plan: Plan, records: readonly ReleaseRecord[]): void {
  const paths = new Set(records.map(({ place }) => place.path));
  plan.steps = plan.steps.filter(({ place }) => !paths.has(place.path));

  for (const { place } of records) plan.leaveOut(place, WOULD_HIDE);
}

function checkUninstall(plan: Plan, { doObjectsReturn, written, stored }: Release): void {
  const last = lastOf([...stored, ...written]);
  if (last?.status !== "uninstalling" && last?.status !== "uninstalled") return;

  // A finished uninstall's record without the objects is what --keep-history leaves, so it may come back as it was.
  const isUnfinished = last.status === "uninstalling";
  const isHarmful = doObjectsReturn || (isUnfinished && written.includes(last));
  if (!isHarmful) return;

  const deed = isUnfinished ? "had begun to uninstall" : "has uninstalled";
  plan.lack(last.place, `Helm ${deed} this release, and will not upgrade it. ${REVERT_ADVICE}`);
}

function releasesOf(plan: Plan, read: ReadObjects): Release[] {
  const creations = plan.steps.filter((step) => step.action === "create");
  const returning = new Set(creations.flatMap(({ object }) => releaseOf(object) ?? []));
  const written = plan.steps.flatMap((step) => ("object" in step ? (recordOf(step.place, step.object) ?? []) : []));

  const names = new Set([...returning, ...written.map(({ release }) => release)]);
  if (names.size === 0) return [];

  const objects = read((place) => names.has(parseName(place)?.release ?? ""));
  const stored = [...objects].flatMap(([path, object]) => recordOf(placeOf(path), object) ?? []);

  const writtenByName = Map.groupBy(written, ({ release }) => release);
  const storedByName = Map.groupBy(stored, ({ release }) => release);
  return [...names].map((name) => ({
    doObjectsReturn: returning.has(name),
    written: writtenByName.get(name) ?? [],
    stored: storedByName.get(name) ?? [],
  }));
}

function lastOf(records: readonly ReleaseRecord[]): ReleaseRecord | undefined {
  return records.toSorted((a, b) => a.version - b.version).at(-1);
}

/** Returns the release whose uninstall deletes the object, as NAMESPACE/NAME, or null. */
function releaseOf({ metadata: { annotations } }: ApiObject): string | null {
  const name = annotations?.["meta.helm.sh/release-name"];
  const outlivesRelease = annotations?.["helm.sh/resource-policy"] === "keep";
  if (name === undefined || outlivesRelease) return null;

  return `${annotations?.["meta.helm.sh/release-namespace"]}/${name}`;
}

/** Returns null unless the object is a record. */
function recordOf(place: Place, { metadata: { labels } }: ApiObject): ReleaseRecord | null {
  const name = parseName(place);
  if (name === null || labels?.owner !== "helm") return null;

  return { place, ...name, status: labels.status };
}

export function isNamedLikeRecord(place: Place): boolean {
  return parseName(place) !== null;
}

/** Returns null unless the place is named like a record. */
function parseName(place: Place): { release: string; version: number } | null {
  if (place.resource !== "secrets" && place.resource !== "configmaps") return null;

  const parts = RECORD_NAME.exec(place.name)?.groups;
  return parts === undefined ? null : { release: `${place.namespace}/${parts.name}`, version: Number(parts.version) };
}
