/**
 * Makes a plan incomplete if it brings back an uninstalled Helm release, which Helm refuses to upgrade.
 *
 * Helm records each version of a release in a Secret or ConfigMap. `helm uninstall` marks the last record, deletes the
 * objects, and then deletes the records, unless it has --keep-history. The last record gives the release's status.
 */
import type { DeletionHistory } from "./deletion-history.ts";
import type { ApiObject } from "./object-fields.ts";
import type { Plan } from "./plan.ts";
import type { Selection } from "./selection.ts";
import { type Place, placeOf } from "./storage-keys.ts";

interface ReleaseRecord {
  readonly place: Place;
  /** NAMESPACE/NAME. */
  readonly release: string;
  readonly version: number;
  readonly status: string | undefined;
  /** True if the plan creates the record, and false if it exists now. */
  readonly isCreated: boolean;
}

const RECORD_NAME = /^sh\.helm\.release\.v1\.(?<name>.+)\.v(?<version>\d+)$/;
const PAST_STATUSES: ReadonlySet<string | undefined> = new Set(["superseded", "uninstalling", "uninstalled"]);
const ADVICE = 'and will not upgrade it. "quorate revert" undoes an uninstall';
const HIDES_REINSTALL =
  "the release was installed again, and this old record would mark it as uninstalled. Select a later period, or fewer objects";

/** Checks each release of which the plan creates an object or a record. Only the selected records count. */
export function checkReleases(plan: Plan, selection: Selection, history: DeletionHistory): void {
  const creations = plan.steps.filter((step) => step.action === "create");
  const withReturningObjects = new Set(creations.flatMap(({ object }) => releaseOf(object) ?? []));
  const created = creations.flatMap(({ place, object }) => recordOf(place, object, true) ?? []);

  const releases = new Set([...withReturningObjects, ...created.map(({ release }) => release)]);
  if (releases.size === 0) return;

  const present = history.present((place) => selection.has(place) && releases.has(parseName(place)?.release ?? ""));
  const kept = [...present].flatMap(([path, object]) => recordOf(placeOf(path), object, false) ?? []);

  for (const [release, records] of Map.groupBy([...kept, ...created], (record) => record.release)) {
    const last = records.reduce((a, b) => (b.version > a.version ? b : a));
    const isInstalled = records.some(({ isCreated, status }) => !isCreated && !PAST_STATUSES.has(status));

    const problem = problemOf(last, { isInstalled, doObjectsReturn: withReturningObjects.has(release) });
    if (problem !== null) plan.lack(last.place, problem);
  }
}

/** Returns what is wrong with a release that has this last record after the plan, or null. */
function problemOf(last: ReleaseRecord, release: { isInstalled: boolean; doObjectsReturn: boolean }): string | null {
  const isUninstalling = last.status === "uninstalling";
  if (!isUninstalling && last.status !== "uninstalled") return null;

  if (last.isCreated && release.isInstalled) return HIDES_REINSTALL;

  // A record without objects is what --keep-history leaves, so it may come back as it was.
  const isHarmful = release.doObjectsReturn || (last.isCreated && isUninstalling);
  if (!isHarmful) return null;

  return `Helm ${isUninstalling ? "had begun to uninstall" : "has uninstalled"} this release, ${ADVICE}`;
}

/** Returns the release whose uninstall deletes the object, as NAMESPACE/NAME, or null. */
function releaseOf({ metadata: { annotations } }: ApiObject): string | null {
  const name = annotations?.["meta.helm.sh/release-name"];
  const outlivesRelease = annotations?.["helm.sh/resource-policy"] === "keep";
  if (name === undefined || outlivesRelease) return null;

  return `${annotations?.["meta.helm.sh/release-namespace"]}/${name}`;
}

/** Returns null unless the object is a record. */
function recordOf(place: Place, { metadata: { labels } }: ApiObject, isCreated: boolean): ReleaseRecord | null {
  const name = parseName(place);
  if (name === null || labels?.owner !== "helm") return null;

  return { place, ...name, status: labels.status, isCreated };
}

/** Returns null unless the place is named like a record. */
function parseName(place: Place): { release: string; version: number } | null {
  if (place.resource !== "secrets" && place.resource !== "configmaps") return null;

  const parts = RECORD_NAME.exec(place.name)?.groups;
  return parts === undefined ? null : { release: `${place.namespace}/${parts.name}`, version: Number(parts.version) };
}
