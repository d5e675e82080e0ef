/** What `revert` must not take back of the objects that exist, because Kubernetes has decided it, or data depends on it. */
import { type ApiObject, controllerOf, remove } from "./object-fields.ts";
import type { CreateStep, DeleteStep, UpdateStep } from "./plan.ts";
import {
  addressesOf,
  addressText,
  BINDING_ANNOTATIONS,
  DEPLOYMENT_REVISION,
  deletesClaimsWhenScaled,
  hasSurplusPods,
  isRootCertificate,
  isToken,
  ordinalsOf,
  ruleOf,
  TOKEN_ACCOUNT_UID,
  TOKEN_DATA,
  TOKEN_USE_LABELS,
} from "./resource-rules.ts";
import { CLAIMS, NAMESPACES, type Place, SERVICES, VOLUMES } from "./storage-keys.ts";

export const MAINTAINED = "a controller maintains them";

export function isStorage({ resource }: Place): boolean {
  return resource === CLAIMS || resource === VOLUMES;
}

/** The deletion of such an object may delete a snapshot in the storage system. */
export function isVolumeSnapshot({ resource }: Place): boolean {
  return /^(group)?snapshot\.storage\.k8s\.io\/volume(group)?snapshot(content)?s$/.test(resource);
}

/** True for an object that a controller writes, and brings in line with the objects that are reverted. */
export function isMaintained(place: Place, object: ApiObject): boolean {
  const isGenerated = isRootCertificate(place) || (place.resource === "secrets" && isToken(object));
  return isGenerated || controllerOf(object.metadata) !== undefined;
}

/** True for an object that the controller would make again as it is. */
export function isPlaceholder(place: Place, object: ApiObject): boolean {
  return ruleOf(place).isPlaceholder?.(object) === true;
}

/** The past state does not tell whether such an object has finished before it was deleted. */
export function runsOnce({ resource }: Place): boolean {
  return resource === "jobs" || resource === "pods";
}

/** True for the kinds that hold no data, and that can make the API server reject the write of another object. */
export function mayObstruct({ resource }: Place): boolean {
  return resource === SERVICES || resource === "resourcequotas" || resource === "limitranges";
}

/** Returns why an object that {@link mayObstruct} must be gone before `writes`, as a clause, or undefined. */
export function obstructionOf(
  { place, present }: DeleteStep,
  writes: readonly (CreateStep | UpdateStep)[],
): string | undefined {
  if (place.resource !== SERVICES) return writes.length > 0 ? "it may reject the other changes" : undefined;

  const held = addressesOf(present);
  for (const write of writes.filter((each) => each.place.resource === SERVICES)) {
    const needed = addressesOf(write.object).find((address) => held.includes(address));
    if (needed !== undefined) return `${write.place.path} needs its ${addressText(needed)}`;
  }
  return undefined;
}

/** Changes `wanted`, the content of a past version, so that it has what must stay as it is in `present`. */
export function keepPresentFields(
  { resource }: Place,
  wanted: ApiObject,
  present: ApiObject,
  isMadeAgain: boolean,
): void {
  // The garbage collector deletes an object whose owner is gone, and a finalizer stands for a cleanup that is still due.
  copy(present.metadata, wanted.metadata, "ownerReferences", "finalizers");

  if (resource === NAMESPACES) copy(present, wanted, "spec");
  if (resource === "pods") copy(present.spec, wanted.spec, "nodeName", "ephemeralContainers");
  if (resource === SERVICES) keepClusterIps(wanted, present);

  // The Deployment's controller numbers its rollouts, and a revert is one more.
  if (resource === "deployments") keepEntries("annotations", wanted, present, DEPLOYMENT_REVISION);

  const isTokenSecret = resource === "secrets" && isToken(wanted);
  if (isTokenSecret) keepEntries("labels", wanted, present, ...TOKEN_USE_LABELS);

  // These differ after an undo has created the object, or its claim.
  if (resource === CLAIMS) keepEntries("annotations", wanted, present, ...BINDING_ANNOTATIONS);
  if (resource === VOLUMES) copy(present.spec?.claimRef, wanted.spec?.claimRef, "uid", "resourceVersion");
  if (isTokenSecret && isMadeAgain) {
    keepEntries("annotations", wanted, present, TOKEN_ACCOUNT_UID);
    copy(present.data, wanted.data, ...TOKEN_DATA);
  }
}

/**
 * True if the StatefulSet's controller would delete claims after the change. `podOrdinals` are the numbers of the Pods
 * that exist, which include those of a scale-down that has not finished.
 */
export function deletesClaims(
  { resource }: Place,
  { wanted, present }: Record<"wanted" | "present", ApiObject>,
  podOrdinals: readonly number[],
): boolean {
  if (resource !== "statefulsets" || !deletesClaimsWhenScaled(wanted)) return false;
  if (hasSurplusPods(wanted, podOrdinals)) return true;

  const kept = ordinalsOf(wanted);
  const running = ordinalsOf(present);
  const hasPods = running.end > running.start;
  return hasPods && (kept.start > running.start || kept.end < running.end);
}

function keepEntries(
  field: "annotations" | "labels",
  wanted: ApiObject,
  present: ApiObject,
  ...names: readonly string[]
): void {
  const entries = wanted.metadata[field] ?? {};
  copy(present.metadata[field], entries, ...names);

  if (Object.keys(entries).length > 0) wanted.metadata[field] = entries;
  else remove(wanted.metadata, field);
}

/** A Service that was made again has other cluster IPs, which cannot be changed. */
function keepClusterIps(wanted: ApiObject, present: ApiObject): void {
  const bothHaveIps = [wanted, present].every(({ spec }) => (spec?.clusterIPs?.[0] ?? "None") !== "None");
  if (bothHaveIps) copy(present.spec, wanted.spec, "clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy");
}

/** Makes the named fields of `target` as they are in `source`, also by removing them. */
function copy(source: object | undefined, target: object | undefined, ...names: readonly string[]): void {
  if (target === undefined) return;

  for (const name of names) {
    const value: unknown = source && Reflect.get(source, name);
    if (value === undefined) remove(target, name);
    else Reflect.set(target, name, value);
  }
}
