/**
 * These checks make a plan incomplete if it brings back an uninstalled Helm release, which Helm refuses to upgrade.
 *
 * Helm records each version of a release in a Secret or ConfigMap. `helm uninstall` marks the last record, deletes the
 * objects, and then deletes the records, unless it has --keep-history.
 */
import type { DeletionHistory } from "./deletion-history.ts";
import type { ApiObject } from "./object-fields.ts";
import type { Plan } from "./plan.ts";
import type { Selection } from "./selection.ts";
import { type Place, placeOf } from "./storage-keys.ts";

interface ReleaseRecord {
  readonly place: Place;
  readonly object: ApiObject;
}

const RECORD_NAME = /^sh\.helm\.release\.v1\.(?<name>.+)\.v(?<version>\d+)$/;
const ADVICE = 'and will not upgrade it. "quorate revert" undoes an uninstall';

/** Returns what is wrong with bringing back this deleted Secret or ConfigMap, or null. */
export function problemOfDeletedRecord(record: ApiObject): string | null {
  return statusOf(record) === "uninstalling" ? `Helm had begun to uninstall this release, ${ADVICE}` : null;
}

/** Makes the plan incomplete if it creates objects of a release whose last selected record says that it is uninstalled. */
export function checkReleases(plan: Plan, selection: Selection, history: DeletionHistory): void {
  const creations = plan.steps.filter((step) => step.action === "create");
  const returning = new Set(creations.flatMap(({ object }) => releaseOf(object) ?? []));
  if (returning.size === 0) return;

  const isOfReturning = (place: Place): boolean => returning.has(parseRecord(place)?.release ?? "");
  const kept = history.present((place) => selection.has(place) && isOfReturning(place));
  const records = [
    ...[...kept].map(([path, object]) => ({ place: placeOf(path), object })),
    ...creations.filter(({ place }) => isOfReturning(place)),
  ];

  for (const { place, object } of lastOfEachRelease(records)) {
    const status = statusOf(object);
    const wasInterrupted = status === "uninstalling" && kept.has(place.path);
    if (status === "uninstalled" || wasInterrupted) plan.lack(place, `Helm has uninstalled this release, ${ADVICE}`);
  }
}

function lastOfEachRelease(records: readonly ReleaseRecord[]): ReleaseRecord[] {
  const versionOf = ({ place }: ReleaseRecord): number => parseRecord(place)!.version;
  const ascending = records.toSorted((a, b) => versionOf(a) - versionOf(b));

  const lastRecords = new Map(ascending.map((record) => [parseRecord(record.place)!.release, record]));
  return [...lastRecords.values()];
}

/** Returns the release whose uninstall deletes the object, as NAMESPACE/NAME, or null. */
function releaseOf({ metadata: { annotations } }: ApiObject): string | null {
  const name = annotations?.["meta.helm.sh/release-name"];
  const outlivesRelease = annotations?.["helm.sh/resource-policy"] === "keep";
  if (name === undefined || outlivesRelease) return null;

  return `${annotations?.["meta.helm.sh/release-namespace"]}/${name}`;
}

/** Returns null unless the place is that of a record. */
function parseRecord(place: Place): { release: string; version: number } | null {
  if (place.resource !== "secrets" && place.resource !== "configmaps") return null;

  const parts = RECORD_NAME.exec(place.name)?.groups;
  return parts === undefined ? null : { release: `${place.namespace}/${parts.name}`, version: Number(parts.version) };
}

function statusOf({ metadata: { labels } }: ApiObject): string | undefined {
  return labels?.owner === "helm" ? labels.status : undefined;
}
