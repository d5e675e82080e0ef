/**
 * Notices that a plan of `undelete` would bring back the objects of a release that Helm no longer upgrades.
 *
 * Helm records each version of a release in a Secret or ConfigMap. `helm uninstall` marks the last record, deletes the
 * objects, and then deletes the records, unless it has --keep-history.
 */
import type { DeletionHistory } from "./deletion-history.ts";
import type { ApiObject } from "./object-fields.ts";
import type { Plan } from "./plan.ts";
import type { Selection } from "./selection.ts";
import { type Place, placeOf } from "./storage-keys.ts";

const RECORD_NAME = /^sh\.helm\.release\.v1\.(?<name>.+)\.v(?<version>\d+)$/;
const ADVICE = 'and will not upgrade it. "quorate revert" undoes an uninstall';

/** Returns what is wrong with bringing back this deleted Secret or ConfigMap, or null. */
export function problemOfDeletedRecord(record: ApiObject): string | null {
  return statusOf(record) === "uninstalling" ? `Helm had begun to uninstall this release, ${ADVICE}` : null;
}

/** Makes the plan incomplete if it creates objects of a release whose selected last record exists, and is uninstalled. */
export function checkKeptRecords(plan: Plan, selection: Selection, history: DeletionHistory): void {
  const returning = new Set(plan.steps.flatMap((step) => (step.action === "create" ? releasesOf(step.object) : [])));
  if (returning.size === 0) return;

  const records = history.present((place) => selection.has(place) && returning.has(parseRecord(place)?.release ?? ""));

  const lastRecords = new Map<string, { version: number; place: Place; record: ApiObject }>();
  for (const [path, record] of records) {
    const place = placeOf(path);
    const { release, version } = parseRecord(place)!;
    if (version > (lastRecords.get(release)?.version ?? 0)) lastRecords.set(release, { version, place, record });
  }

  for (const { place, record } of lastRecords.values()) {
    if (statusOf(record) === "uninstalled") plan.lack(place, `Helm has uninstalled this release, ${ADVICE}`);
  }
}

/** Returns the release that has deployed the object, if any, as NAMESPACE/NAME. */
function releasesOf({ metadata: { annotations = {} } }: ApiObject): string[] {
  const name = annotations["meta.helm.sh/release-name"];
  return name === undefined ? [] : [`${annotations["meta.helm.sh/release-namespace"]}/${name}`];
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
