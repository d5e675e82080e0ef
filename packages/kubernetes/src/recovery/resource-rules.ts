/**
 * The resources that need more than the general rules of recovery-plan.ts, and the order in which objects are created.
 * Resources are named as in their keys, so a custom resource of the kind "Service" is not taken for the built-in one.
 */
import type { Deletion } from "./deletion-history.ts";
import { type ApiObject, isBeingDeleted, remove } from "./object-fields.ts";
import { DEFINITIONS, type Place, SERVICES, VOLUMES } from "./storage-keys.ts";

/** What a rule knows of the rest of the cluster, and what it can add to the plan. */
export interface Context {
  readonly place: Place;
  readonly deletion: Deletion;
  /** The object's last version before its key was removed. */
  readonly last: ApiObject;
  /** Returns the object that exists at this path now. It knows Services, and what the object refers to by name. */
  present(path: string): ApiObject | undefined;
  /** Returns the deleted object at this path, if the plan brings it back. */
  returning(path: string): ApiObject | undefined;
  isDeleted(path: string): boolean;
  /** True if the `leaveOut` of its rule has excluded the object at this path. */
  isRuledOut(path: string): boolean;
  /** Reserves a cluster IP or node port. Returns false if another Service has it. */
  reserve(address: string | number): boolean;
  /** Adds an object that exists to the output, so that kubectl changes it. */
  update(path: string): void;
  note(text: string): void;
  /** Like `note`, for something that the output lacks. The plan is then incomplete. */
  lack(text: string): void;
}

interface Rule {
  /** Such objects come back although a controller owns them, because it cannot make their data again. */
  readonly holdsData?: true;
  /** Returns why the object does not come back, as a clause about several such objects, or false. */
  leaveOut?(object: ApiObject, context: Context): string | false;
  /** Changes the object so that the API server and the controllers accept it. */
  prepare?(object: ApiObject, context: Context): void;
  /** Finishes what an interrupted `kubectl apply` has left undone for an object that exists again. */
  resume?(object: ApiObject, context: Context): void;
}

/** Records of the running cluster. They are most of its history, and their writers make them again. */
export const RECORDS: ReadonlySet<string> = new Set([
  "events",
  "leases",
  "masterleases",
  "peerserverleases",
  "ranges",
  "ipaddresses",
  "minions",
  "csinodes",
  "volumeattachments",
  "csistoragecapacities",
  "certificatesigningrequests",
]);

export const MADE_AGAIN = "a controller makes them again if it needs them";
const FINISHED = "they had finished, and would run again";
const JOB_LABELS = ["controller-uid", "batch.kubernetes.io/controller-uid"];

/** In the order of creation. "*" stands for all other resources. */
const RULES: ReadonlyMap<string, Rule> = new Map<string, Rule>([
  ["namespaces", {}],
  [DEFINITIONS, {}],
  ["storageclasses", {}],
  [VOLUMES, { leaveOut: isReclaimed, prepare: prepareVolume }],
  // A claim precedes its StatefulSet, which would otherwise make an empty one of the same name.
  ["persistentvolumeclaims", { holdsData: true, prepare: prepareClaim, resume: rebind }],
  ["configmaps", { leaveOut: (_, { place }) => place.name === "kube-root-ca.crt" && MADE_AGAIN }],
  [SERVICES, { prepare: prepareService }],
  ["services/endpoints", { leaveOut: followsSelector }],
  ["serviceaccounts", { leaveOut: isPlainDefaultAccount, resume: reportLostSettings }],
  // The token controller deletes a token whose account is missing.
  ["secrets", { holdsData: true, prepare: prepareToken }],
  // The API server lets only some users bind a role that does not exist.
  ["clusterroles", {}],
  ["roles", {}],
  ["*", {}],
  ["deployments", { prepare: ({ metadata }) => remove(metadata.annotations, "deployment.kubernetes.io/revision") }],
  ["statefulsets", {}],
  ["daemonsets", {}],
  ["replicasets", {}],
  ["controllers", {}],
  ["cronjobs", {}],
  ["jobs", { leaveOut: hasJobFinished, prepare: prepareJob }],
  [
    "pods",
    {
      leaveOut: ({ status }) => (status?.phase === "Succeeded" || status?.phase === "Failed") && FINISHED,
      prepare: ({ spec }) => remove(spec, "nodeName", "ephemeralContainers"),
    },
  ],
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

/** Returns the path of the claim that a volume is bound to or reserved for. */
export function claimOf({ spec }: ApiObject): string | undefined {
  return spec?.claimRef && `persistentvolumeclaims/${spec.claimRef.namespace}/${spec.claimRef.name}`;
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
  const claim = reference && present(claimOf(volume)!);
  if (reference !== undefined && (reference.uid !== claim?.metadata.uid || isBeingDeleted(claim)))
    Object.assign(reference, { uid: "", resourceVersion: "" });
}

function prepareClaim(claim: ApiObject, context: Context): void {
  // With these, the controller takes the claim for a bound one whose volume has another claim, and marks it as Lost.
  remove(claim.metadata.annotations, "pv.kubernetes.io/bind-completed", "pv.kubernetes.io/bound-by-controller");
  remove(claim.metadata.annotations, "volume.kubernetes.io/selected-node");
  const name = claim.spec?.volumeName;
  if (!name) return;
  const path = `${VOLUMES}/${name}`;
  const volume = context.isDeleted(path) ? context.returning(path) : context.present(path);
  const holder = (volume && claimOf(volume)) ?? context.place.path;
  if (volume === undefined ? context.isRuledOut(path) : holder !== context.place.path) {
    remove(claim.spec, "volumeName");
    const fate = volume === undefined ? "is deleted" : `now belongs to ${holder}`;
    context.note(`its volume ${name} ${fate}, so it asks for a new, empty one`);
  } else if (volume === undefined) context.lack(`it waits for its volume ${name}, which is not in the output`);
  else rebind(claim, context);
}

function rebind(claim: ApiObject, context: Context): void {
  const path = `${VOLUMES}/${claim.spec?.volumeName}`;
  const volume = context.present(path);
  if (volume === undefined || context.isDeleted(path) || claimOf(volume) !== context.place.path) return;
  const { uid } = volume.spec!.claimRef!;
  if (!uid || uid === claim.metadata.uid) return;
  reserveForClaim(volume, context);
  context.update(path);
  context.note(`the output also changes ${path}, so that the two bind again`);
}

/** Returns the cluster IPs and node ports that a Service holds. */
export function addressesOf({ spec }: ApiObject): (string | number)[] {
  const all = [...(spec?.clusterIPs ?? []), ...(spec?.ports ?? []).map(({ nodePort }) => nodePort)];
  return [...new Set([...all, spec?.healthCheckNodePort])].flatMap((each) => (each && each !== "None" ? each : []));
}

/** Clients and firewalls may know the old addresses, so those that are still free are kept. */
function prepareService(service: ApiObject, { reserve, note }: Context): void {
  const { spec } = service;
  for (const address of addressesOf(service).filter((each) => !reserve(each))) {
    if (typeof address === "string") remove(spec, "clusterIP", "clusterIPs");
    if (address === spec!.healthCheckNodePort) remove(spec, "healthCheckNodePort");
    for (const port of spec!.ports ?? []) if (port.nodePort === address) remove(port, "nodePort");
    const what = typeof address === "string" ? "cluster IP" : "node port";
    note(`another Service has its ${what} ${address}, so it gets a new one`);
  }
}

/** The Endpoints of a Service without a selector are written by hand. */
function followsSelector(_: ApiObject, { place, present, returning, isDeleted }: Context): string | false {
  const path = `${SERVICES}/${place.namespace}/${place.name}`;
  const service = returning(path) ?? present(path);
  return service ? service.spec?.selector !== undefined && MADE_AGAIN : isDeleted(path) && "their Service is deleted";
}

function isPlainDefaultAccount(account: ApiObject): string | false {
  const { name, labels, annotations } = account.metadata;
  const hasSettings = "imagePullSecrets" in account || "automountServiceAccountToken" in account;
  return name === "default" && !hasSettings && (labels ?? annotations) === undefined && MADE_AGAIN;
}

/** The controller makes a plain default account as soon as the namespace is back. */
function reportLostSettings(account: ApiObject, { lack }: Context): void {
  if (isPlainDefaultAccount(account)) lack("it lacks its old settings, such as imagePullSecrets: set them again");
}

/** A token names the UIDs of its account and its Secret. The token controller fills an empty Secret with a new one. */
function prepareToken({ type, metadata, data }: ApiObject, { note }: Context): void {
  if (type !== "kubernetes.io/service-account-token") return;
  remove(data, "token", "ca.crt", "namespace");
  remove(metadata.annotations, "kubernetes.io/service-account.uid");
  remove(metadata.labels, "kubernetes.io/legacy-token-last-used", "kubernetes.io/legacy-token-invalid-since");
  note("it gets a new token, which the users of the old one need");
}

function hasJobFinished({ status }: ApiObject): string | false {
  const reached = (status?.conditions ?? []).filter((each) => each.status === "True");
  return reached.some(({ type }) => type === "Complete" || type === "Failed") && FINISHED;
}

/** The API server generates a Job's selector from its UID, and rejects one with another UID. */
function prepareJob({ metadata, spec }: ApiObject, { note }: Context): void {
  note("it starts from the beginning");
  if (spec?.manualSelector === true) return;
  remove(spec, "selector");
  for (const labels of [metadata.labels, spec?.template?.metadata?.labels]) remove(labels, ...JOB_LABELS);
}
