/**
 * The resources that need more than the general rules of recovery-plan.ts, and the order in which objects are created.
 * Resources are named as in their keys, so a custom resource of the kind "Service" is not taken for the built-in one.
 */
import { inlineOf } from "../decoding/yaml.ts";
import type { Deletion } from "./deletion-history.ts";
import { type ApiObject, isBeingDeleted, remove } from "./object-fields.ts";
import {
  CLAIMS,
  DEFINITIONS,
  ENDPOINTS,
  NAMESPACES,
  type Place,
  SERVICES,
  serviceOf,
  VOLUMES,
} from "./storage-keys.ts";

/** What a rule knows of the rest of the cluster, and what it can add to the plan. */
export interface Context {
  readonly place: Place;
  readonly deletion: Deletion;
  /** The version that counts, as it was stored. */
  readonly before: ApiObject;
  /** The object's last version before its key was removed. */
  readonly last: ApiObject;
  /** Returns the object that exists at this path now. It knows Services, and what the object refers to by name. */
  present(path: string): ApiObject | undefined;
  /** Returns the deleted object at this path, if the plan brings it back. */
  returning(path: string): ApiObject | undefined;
  isDeleted(path: string): boolean;
  /** True if the `leaveOut` of its rule has excluded the object at this path. */
  isRuledOut(path: string): boolean;
  /** Returns the numbers of the Pods that exist now, and whose names fit this StatefulSet. */
  podOrdinals(): readonly number[];
  /** Reserves a cluster IP or node port. Returns false if another Service has it. */
  reserve(address: string | number): boolean;
  /** Plans to replace the built-in object that exists at this path. `wanted` is in the stored form. */
  update(path: string, wanted: ApiObject): void;
  note(text: string): void;
  /** Like `note`, for something that the plan lacks. The plan is then incomplete. */
  lack(text: string): void;
}

interface Rule {
  /** Such objects come back although a controller owns them, because it cannot make their data again. */
  readonly holdsData?: true;
  /** If such an object is missing, later ones fail, or their controllers make a new one without the data. */
  readonly isPrerequisite?: true;
  /** True for an object that a controller makes at once, and that gives way to the one that comes back. */
  isPlaceholder?(present: ApiObject): boolean;
  /** Returns why the object does not come back, as a clause about several such objects, or false. */
  leaveOut?(object: ApiObject, context: Context): string | false;
  /** Like `leaveOut`, for an object whose creation would destroy data. The plan is then incomplete. */
  refuse?(object: ApiObject, context: Context): string | false;
  /** Changes the object so that the API server and the controllers accept it. */
  prepare?(object: ApiObject, context: Context): void;
  /** Takes the place of `prepare` for an object that exists again, as after a run that was stopped. */
  resume?(present: ApiObject, context: Context): void;
}

export const MADE_AGAIN = "a controller makes them again if it needs them";
export const DEPLOYMENT_REVISION = "deployment.kubernetes.io/revision";
export const BINDING_ANNOTATIONS: readonly string[] = [
  "pv.kubernetes.io/bind-completed",
  "pv.kubernetes.io/bound-by-controller",
  "volume.kubernetes.io/selected-node",
];
/** What the token controller writes into a token's Secret. */
export const TOKEN_DATA: readonly string[] = ["token", "ca.crt", "namespace"];
export const TOKEN_ACCOUNT_UID = "kubernetes.io/service-account.uid";
/** Where Kubernetes records when a token was last used, and since when it is invalid for lack of use. */
export const TOKEN_USE_LABELS: readonly string[] = [
  "kubernetes.io/legacy-token-last-used",
  "kubernetes.io/legacy-token-invalid-since",
];
const JOB_LABELS: readonly string[] = ["controller-uid", "batch.kubernetes.io/controller-uid"];
const FINISHED = "they had finished, and would run again";
/** Claims are looked for up to this many replicas, so that a mistyped number does not hold up the plan. */
const CHECKED_REPLICAS_MAX = 10_000;

/** In the order of creation. "*" stands for all other resources. */
const RULES: ReadonlyMap<string, Rule> = new Map<string, Rule>([
  [NAMESPACES, { isPrerequisite: true }],
  [DEFINITIONS, { isPrerequisite: true }],
  ["storageclasses", {}],
  [VOLUMES, { isPrerequisite: true, leaveOut: isReclaimed, prepare: prepareVolume }],
  // A claim precedes its StatefulSet, which would otherwise make an empty one of the same name.
  [CLAIMS, { holdsData: true, isPrerequisite: true, prepare: prepareClaim, resume: resumeClaim }],
  ["configmaps", { leaveOut: (_, { place }) => isRootCertificate(place) && MADE_AGAIN }],
  [SERVICES, { prepare: prepareService }],
  [ENDPOINTS, { leaveOut: followsSelector }],
  [
    "serviceaccounts",
    { isPlaceholder: isPlainDefaultAccount, leaveOut: (account) => isPlainDefaultAccount(account) && MADE_AGAIN },
  ],
  // The token controller deletes a token whose account is missing.
  ["secrets", { holdsData: true, isPrerequisite: true, prepare: prepareToken, resume: noteOtherData }],
  // The API server lets only some users bind a role that does not exist.
  ["clusterroles", {}],
  ["roles", {}],
  ["*", {}],
  ["deployments", { prepare: ({ metadata }) => remove(metadata.annotations, DEPLOYMENT_REVISION) }],
  ["statefulsets", { refuse: refuseToAdoptSurplusPods, prepare: requireClaims }],
  ["daemonsets", {}],
  ["replicasets", {}],
  ["controllers", {}],
  ["cronjobs", {}],
  ["jobs", { leaveOut: hasJobFinished, prepare: prepareJob }],
  ["pods", { leaveOut: hasPodFinished, prepare: ({ spec }) => remove(spec, "nodeName", "ephemeralContainers") }],
  // Each of these makes the API server reject other objects until its controller or its server runs.
  ["resourcequotas", {}],
  ["apiregistration.k8s.io/apiservices", {}],
  ["validatingadmissionpolicybindings", {}],
  ["mutatingwebhookconfigurations", {}],
  ["validatingwebhookconfigurations", {}],
]);
const ORDER = [...RULES.keys()];

export function ruleOf({ resource }: Place): Rule {
  return RULES.get(resource) ?? {};
}

export function rankOf({ resource }: Place): number {
  return ORDER.indexOf(RULES.has(resource) ? resource : "*");
}

/** Sorts into the order of creation. */
export function byRank(a: { readonly place: Place }, b: { readonly place: Place }): number {
  return rankOf(a.place) - rankOf(b.place);
}

/** Returns the path of the claim that a volume is bound to or reserved for. */
export function claimOf({ spec }: ApiObject): string | undefined {
  return spec?.claimRef && `${CLAIMS}/${spec.claimRef.namespace}/${spec.claimRef.name}`;
}

/** A volume that was removed while it was bound was not reclaimed. But a backup may be from before its release. */
function isReclaimed(_: ApiObject, { last: { spec, status }, deletion }: Context): string | false {
  if (spec?.persistentVolumeReclaimPolicy !== "Delete") return false;
  if (status?.phase === "Released") return "the reclaim policy Delete has deleted their storage";

  return deletion.isEndUndated === true && "the reclaim policy Delete has probably deleted their storage";
}

/** An administrator who notices the mistake sets the policy to Retain while the volume is already being deleted. */
function prepareVolume(volume: ApiObject, context: Context): void {
  const policy = context.last.spec?.persistentVolumeReclaimPolicy;
  if (policy !== undefined) volume.spec = { ...volume.spec, persistentVolumeReclaimPolicy: policy };

  reserveForClaim(volume, context);
}

/**
 * A volume with the UID of a deleted claim binds to no other, and may be reclaimed. With only the name, it waits for
 * that claim. The UID is emptied rather than removed, because `kubectl apply` keeps a field that the input lacks.
 */
function reserveForClaim(volume: ApiObject, { present }: Context): void {
  const reference = volume.spec?.claimRef;
  if (reference === undefined) return;

  const claim = present(claimOf(volume)!);
  const isClaimAlive = reference.uid === claim?.metadata.uid && !isBeingDeleted(claim);
  if (isClaimAlive) return;

  reference.uid = "";
  reference.resourceVersion = "";
}

function prepareClaim(claim: ApiObject, context: Context): void {
  // With these, the controller takes the claim for a bound one whose volume has another claim, and marks it as Lost.
  remove(claim.metadata.annotations, ...BINDING_ANNOTATIONS);

  const name = claim.spec?.volumeName;
  if (!name) return;

  const path = `${VOLUMES}/${name}`;
  const volume = context.isDeleted(path) ? context.returning(path) : context.present(path);
  if (volume === undefined) {
    if (context.isRuledOut(path)) askForNewVolume(claim, "is deleted", context);
    else context.lack(`it waits for its volume ${name}, which is not in the plan`);
    return;
  }

  const holder = claimOf(volume) ?? context.place.path;
  if (holder === context.place.path) rebind(claim, context);
  else askForNewVolume(claim, `now belongs to ${holder}`, context);
}

/** A data source would fill the volume with what the claim began with, or keep it pending if that source is gone. */
function askForNewVolume({ spec }: ApiObject, fateOfOld: string, { note }: Context): void {
  const hadSource = spec?.dataSource !== undefined || spec?.dataSourceRef !== undefined;
  const loss = hadSource ? ", and loses its dataSource" : "";
  note(`its volume ${spec?.volumeName} ${fateOfOld}, so it asks for a new, empty one${loss}`);

  remove(spec, "volumeName", "dataSource", "dataSourceRef");
}

function resumeClaim(claim: ApiObject, context: Context): void {
  const oldName = context.before.spec?.volumeName;
  const hasLostVolume = Boolean(oldName) && oldName !== claim.spec?.volumeName;
  if (hasLostVolume) context.note(`it exists again without its volume ${oldName}, so it does not have its old data`);

  rebind(claim, context);
}

/** Plans to free the claim's volume from the UID of the deleted claim. */
function rebind(claim: ApiObject, context: Context): void {
  const name = claim.spec?.volumeName;
  const path = `${VOLUMES}/${name}`;
  const volume = context.present(path);
  if (volume === undefined || context.isDeleted(path) || claimOf(volume) !== context.place.path) return;

  const { uid } = volume.spec!.claimRef!;
  const isReleased = Boolean(uid) && uid !== claim.metadata.uid;
  if (!isReleased) return;

  const reserved = structuredClone(volume);
  reserveForClaim(reserved, context);
  context.update(path, reserved);
  context.note(`the plan also changes ${path}, so that the two bind again`);

  if (volume.spec!.persistentVolumeReclaimPolicy === "Delete") {
    const danger = `its volume ${name} is released with the reclaim policy Delete, so its storage may be gone, or go at any moment`;
    context.lack(`${danger}. Set that policy to Retain, and check the storage`);
  }
}

export function isRootCertificate({ resource, name }: Place): boolean {
  return resource === "configmaps" && name === "kube-root-ca.crt";
}

/** Returns the cluster IPs and node ports that a Service holds. */
export function addressesOf({ spec }: ApiObject): (string | number)[] {
  const clusterIps = (spec?.clusterIPs ?? []).filter((ip) => ip !== "None");
  const nodePorts = (spec?.ports ?? []).map(({ nodePort }) => nodePort);

  const addresses = new Set([...clusterIps, ...nodePorts, spec?.healthCheckNodePort]);
  return [...addresses].flatMap((address) => address || []);
}

export function addressText(address: string | number): string {
  return typeof address === "string" ? `cluster IP ${address}` : `node port ${address}`;
}

/** Clients and firewalls may know the old addresses, so those that are still free are kept. */
function prepareService(service: ApiObject, { reserve, note }: Context): void {
  const { spec } = service;
  for (const address of addressesOf(service)) {
    const isKept = reserve(address);
    if (isKept) continue;

    if (typeof address === "string") remove(spec, "clusterIP", "clusterIPs");
    if (address === spec!.healthCheckNodePort) remove(spec, "healthCheckNodePort");
    for (const port of spec!.ports ?? []) {
      if (port.nodePort === address) remove(port, "nodePort");
    }

    note(`another Service has its ${addressText(address)}, so it gets a new one`);
  }
}

/** The Endpoints of a Service without a selector are written by hand. */
function followsSelector(_: ApiObject, { place, present, returning, isDeleted }: Context): string | false {
  const path = serviceOf(place);
  const service = returning(path) ?? present(path);
  if (service === undefined) return isDeleted(path) && "their Service is deleted";

  return service.spec?.selector !== undefined && MADE_AGAIN;
}

/** The controller makes a plain default account as soon as the namespace is back. */
function isPlainDefaultAccount(account: ApiObject): boolean {
  const { name, labels, annotations } = account.metadata;
  const hasSettings = "imagePullSecrets" in account || "automountServiceAccountToken" in account;
  return name === "default" && !hasSettings && labels === undefined && annotations === undefined;
}

export function isToken({ type }: ApiObject): boolean {
  return type === "kubernetes.io/service-account-token";
}

/** A token names the UIDs of its account and its Secret. The token controller fills an empty Secret with a new one. */
function prepareToken(secret: ApiObject, { note }: Context): void {
  if (!isToken(secret)) return;

  const { metadata, data } = secret;
  remove(data, ...TOKEN_DATA);
  remove(metadata.annotations, TOKEN_ACCOUNT_UID);
  remove(metadata.labels, ...TOKEN_USE_LABELS);
  note("it gets a new token, which the users of the old one need");
}

/** A new installation may have generated another password than the one that a returning volume knows. */
function noteOtherData(secret: ApiObject, { before, note }: Context): void {
  if (!haveSameData(secret, before) && !isToken(secret)) note("it exists again with other data, and keeps that");
}

/** Compares two Secrets or ConfigMaps. */
export function haveSameData(a: ApiObject, b: ApiObject): boolean {
  return inlineOf(a.data) === inlineOf(b.data);
}

export function deletesClaimsWhenScaled({ spec }: ApiObject): boolean {
  return spec?.persistentVolumeClaimRetentionPolicy?.whenScaled === "Delete";
}

/** Returns the numbers of a StatefulSet's Pods. `end` is exclusive. */
export function ordinalsOf({ spec }: ApiObject): { start: number; end: number } {
  const start = spec?.ordinals?.start ?? 0;
  return { start, end: start + (spec?.replicas ?? 1) };
}

/** True if one of these Pod numbers is outside a StatefulSet's replicas. */
export function hasSurplusPods(set: ApiObject, podOrdinals: readonly number[]): boolean {
  const { start, end } = ordinalsOf(set);
  return podOrdinals.some((ordinal) => ordinal < start || ordinal >= end);
}

/** `kubectl delete --cascade=orphan` leaves the Pods, and a new StatefulSet adopts them and then scales down. */
function refuseToAdoptSurplusPods(set: ApiObject, { podOrdinals }: Context): string | false {
  const deletesClaims = deletesClaimsWhenScaled(set) && hasSurplusPods(set, podOrdinals());
  return (
    deletesClaims &&
    "they would adopt Pods beyond their replicas, and delete the claims of those. Delete such Pods first"
  );
}

/** A StatefulSet makes each claim that is missing, with an empty volume, and the old claim then cannot come back. */
function requireClaims(set: ApiObject, { place, isDeleted, returning, lack }: Context): void {
  const missing = claimsOf(set, place).find((path) => isDeleted(path) && returning(path) === undefined);
  if (missing !== undefined) lack(missingClaimText(missing));
}

export function missingClaimText(path: string): string {
  return `it would replace ${path}, which is deleted and not in the plan, with an empty claim. Bring its claims back first`;
}

/** Returns the paths of the claims of a StatefulSet's Pods. */
export function claimsOf(set: ApiObject, { namespace, name }: Place): string[] {
  const { start, end } = ordinalsOf(set);
  const length = Math.min(end - start, CHECKED_REPLICAS_MAX);
  const podNames = Array.from({ length }, (_, i) => `${name}-${start + i}`);

  const templates = set.spec?.volumeClaimTemplates ?? [];
  return templates.flatMap(({ metadata }) => podNames.map((pod) => `${CLAIMS}/${namespace}/${metadata?.name}-${pod}`));
}

/** A Job may complete while its namespace is being deleted. If it fails then, the deletion is the likely cause. */
function hasJobFinished(job: ApiObject, { last }: Context): string | false {
  const isComplete = hasCondition(job, "Complete") || hasCondition(last, "Complete");
  return (isComplete || hasCondition(job, "Failed")) && FINISHED;
}

function hasCondition({ status }: ApiObject, type: string): boolean {
  return (status?.conditions ?? []).some((each) => each.type === type && each.status === "True");
}

/** The API server generates a Job's selector from its UID, and rejects one with another UID. */
function prepareJob({ metadata, spec }: ApiObject, { note }: Context): void {
  note("it starts from the beginning");
  if (spec?.manualSelector === true) return;

  remove(spec, "selector");
  remove(metadata.labels, ...JOB_LABELS);
  remove(spec?.template?.metadata?.labels, ...JOB_LABELS);
}

function hasPodFinished({ status }: ApiObject): string | false {
  return (status?.phase === "Succeeded" || status?.phase === "Failed") && FINISHED;
}
