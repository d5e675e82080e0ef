/**
 * Plans how objects go back to a past moment through the API server, for `quorate revert`.
 *
 *     then     now
 *     exists   absent    created, by the rules of `undelete` (recovery-plan.ts)
 *     exists   differs   updated, but for what revert-rules.ts keeps
 *     absent   exists    deleted, unless that would take data or older objects along
 *
 * Deletions come last. Only a quota, or a Service whose address is needed, is deleted before the writes that it may block.
 * What a controller maintains is left to it. Only differences are planned, so a stopped run can be planned again.
 */
import { inlineOf } from "../decoding/yaml.ts";
import type { Decode, Version } from "./deletion-history.ts";
import { checkUninstalls } from "./helm-releases.ts";
import { awaitsManagers, haveSameManagers } from "./managed-fields.ts";
import { type ApiObject, contentOf, isBeingDeleted, isEphemeral, objectOf } from "./object-fields.ts";
import { type DeleteStep, obstacleTo, Plan, type Step } from "./plan.ts";
import { PodOrdinals } from "./pod-ordinals.ts";
import { addRecovery } from "./recovery-plan.ts";
import { byRank, claimOf, claimsOf, missingClaimText } from "./resource-rules.ts";
import {
  deletesClaims,
  isMaintained,
  isPlaceholder,
  isStorage,
  isVolumeSnapshot,
  keepPresentFields,
  MAINTAINED,
  mayObstruct,
  obstructionOf,
  runsOnce,
} from "./revert-rules.ts";
import type { Selection } from "./selection.ts";
import {
  CLAIMS,
  DEFINITIONS,
  definitionOf,
  ENDPOINTS,
  isContainer,
  NAMESPACES,
  type Place,
  placedVersions,
  placeOf,
  SERVICES,
  serviceOf,
  VOLUMES,
} from "./storage-keys.ts";

export interface StateVersion extends Pick<Version, "key" | "value" | "modRevision"> {
  readonly tag: "past" | "present";
}

/** There is no plan, because the request is probably a mistake. `why` is a clause. */
export interface Refusal {
  readonly why: string;
}

/** A key at the two moments. It has at least one version. */
interface Pair {
  readonly place: Place;
  readonly past: StateVersion | undefined;
  readonly present: StateVersion | undefined;
}

/** An object that the garbage collector deletes with its owners. */
interface Dependent {
  readonly path: string;
  readonly uid: string | undefined;
  /** True if it holds data or other objects, or existed at the past moment. */
  readonly mustStay: boolean;
}

const OWN_DATA = "they are newer, but own data or older objects. Delete them yourself";
const DELETE_CLAIMS =
  "with fewer or other replicas they would delete claims. Scale them down yourself, and wait until the surplus Pods are gone";
const UNKNOWN_POLICY =
  'its reclaim policy may have changed before it was deleted, so the plan can only guess whether its data is left. "quorate undelete" reads the last policy: run that first, for the claim if that is deleted too. If it leaves the volume out, its plan says why';
/** Deleting the key instead would bypass the finalizers, and Kubernetes would then delete the object's volume or Pods. */
const CORRUPT_VALUE_ADVICE =
  "If the API server cannot read them either, repair them (docs/guides/undelete-kubernetes.md)";

/** `versions` are those that the selection's filter accepts. They are sorted by key, and are iterated several times. */
export function planRevert(selection: Selection, versions: Iterable<StateVersion>, decode: Decode): Plan | Refusal {
  return new RevertPlanner(selection, versions, decode).run();
}

class RevertPlanner {
  readonly #selection: Selection;
  readonly #versions: Iterable<StateVersion>;
  readonly #decode: Decode;
  /** The present versions of all definitions and Services, by path. */
  readonly #referred = new Map<string, StateVersion>();
  /** The replica numbers of the Pods that exist now. */
  readonly #podOrdinals = new PodOrdinals();
  /** The paths of the claims that have vanished since the moment, and are not selected. */
  readonly #unselectedLostClaims = new Set<string>();
  /** The volumes that have vanished since the moment, with the paths of their claims. */
  readonly #lostVolumes: { readonly place: Place; readonly claim: string | undefined }[] = [];
  /** By the UID of their owner. Read when it is first needed. */
  #dependents: Map<string | undefined, Dependent[]> | undefined;
  /** The objects that were written since the moment, and whose owners cannot be read. Found with `#dependents`. */
  readonly #unreadable: Place[] = [];
  /** The paths of the objects to delete that may go before the writes. Their addresses count as free. */
  readonly #deletableEarly = new Set<string>();

  constructor(selection: Selection, versions: Iterable<StateVersion>, decode: Decode) {
    this.#selection = selection;
    this.#versions = versions;
    this.#decode = decode;
  }

  run(): Plan | Refusal {
    const refusal = this.#survey();
    if (refusal !== null) return refusal;

    const plan = new Plan();
    for (const pair of this.#pairs()) {
      if (this.#selection.has(pair.place)) this.#compare(pair, plan);
    }

    addRecovery(this.#selection, { [Symbol.iterator]: () => this.#asDeletions() }, this.#decode, plan);
    for (const step of plan.steps) noteDefinition(step, plan);
    this.#requireLastPolicies(plan);
    checkUninstalls(plan, (isWanted) => this.#pastObjects(isWanted), "Give an earlier --to");
    if (this.#isNamedObjectLeftOut(plan)) plan.isComplete = false;

    plan.steps = this.#orderedSteps(plan);
    return plan;
  }

  /** The policy that a volume had when it was deleted has decided about its data, and the two moments do not show that. */
  #requireLastPolicies(plan: Plan): void {
    const creations = plan.steps.filter(({ action }) => action === "create");
    const created = new Set<string | undefined>(creations.map(({ place }) => place.path));

    for (const { place, claim } of this.#lostVolumes) {
      if (this.#selection.has(place) || created.has(claim)) plan.lack(place, UNKNOWN_POLICY);
    }
  }

  /** Returns the wanted objects that are selected, as they were at the moment, by path. */
  #pastObjects(isWanted: (place: Place) => boolean): Map<string, ApiObject> {
    const objects = new Map<string, ApiObject>();
    for (const { place, past } of this.#pairs()) {
      if (past === undefined || !this.#selection.has(place) || !isWanted(place)) continue;

      const object = this.#objectOf(past);
      if (object !== undefined) objects.set(place.path, object);
    }
    return objects;
  }

  /** A namespace's revert does its job without some objects. That of one object does not. */
  #isNamedObjectLeftOut({ leftOut }: Plan): boolean {
    const { target } = this.#selection;
    const isNamespace = placeOf(target).resource === NAMESPACES;
    return !isNamespace && [...leftOut.values()].some((paths) => paths.includes(target));
  }

  /** Notes in the plan which deletions come early, and why. */
  #orderedSteps(plan: Plan): Step[] {
    const creations = plan.steps.filter((step) => step.action === "create");
    const changes = plan.steps.filter((step) => step.action === "update" || step.action === "finish");
    const deletions = plan.steps.filter((step) => step.action === "delete");
    const writes = plan.steps.filter((step) => "object" in step);

    const early: DeleteStep[] = [];
    const last: DeleteStep[] = [];
    for (const step of deletions.sort(byRank).reverse()) {
      const obstruction = this.#deletableEarly.has(step.place.path) ? obstructionOf(step, writes) : undefined;
      if (obstruction === undefined) {
        last.push(step);
      } else {
        const when = step.place.resource === SERVICES ? "before the Services are written" : "first";
        early.push(step);
        plan.note(step.place, `it is deleted ${when}, because ${obstruction}`);
      }
    }

    // A Service goes only just before its successor comes, so that it keeps serving if an earlier write fails.
    // The sort is stable, so it keeps those deletions before the writes of the same rank.
    const services = early.filter(({ place }) => place.resource === SERVICES);
    const quotas = early.filter(({ place }) => place.resource !== SERVICES);
    const ranked = [...services, ...creations, ...changes].sort(byRank);
    return [...quotas, ...ranked, ...last];
  }

  /** Collects what other objects refer to, and checks that there is something to go back to. */
  #survey(): Refusal | null {
    let isAnySelected = false;
    let hasPast = false;
    const youngNamespaces = new Set<string>();
    const selectedNamespaces = new Set<string>();

    for (const { place, past, present } of this.#pairs()) {
      const isReferred = place.resource === DEFINITIONS || place.resource === SERVICES;
      if (isReferred && present !== undefined) this.#referred.set(place.path, present);
      if (present !== undefined) this.#podOrdinals.add(place);
      if (past !== undefined) hasPast = true;

      const isLostClaim = place.resource === CLAIMS && present === undefined;
      if (isLostClaim && !this.#selection.has(place)) this.#unselectedLostClaims.add(place.path);

      const lostVolume = place.resource === VOLUMES && present === undefined ? this.#objectOf(past!) : undefined;
      const wasInUse = lostVolume !== undefined && !isBeingDeleted(lostVolume);
      if (wasInUse) this.#lostVolumes.push({ place, claim: claimOf(lostVolume) });

      const isNamespace = place.resource === NAMESPACES;
      if (isNamespace && (past === undefined || isBeingDeleted(this.#objectOf(past)))) youngNamespaces.add(place.name);
      if (!this.#selection.has(place)) continue;

      isAnySelected = true;
      selectedNamespaces.add(isNamespace ? place.name : place.namespace);
    }

    const young = [...selectedNamespaces].find((name) => youngNamespaces.has(name));
    if (young !== undefined)
      return { why: `at that moment the namespace ${young} did not exist, or was being deleted` };
    if (!isAnySelected) return { why: "no such object exists, now or at that moment. The prefix matches whole names" };
    if (!hasPast) return { why: `at that moment no API server had stored anything under ${this.#selection.root}` };
    return null;
  }

  /** Yields a history in which all that has vanished since the moment was deleted at once, at an unknown time. */
  *#asDeletions(): Generator<Version> {
    for (const { place, past, present } of this.#pairs()) {
      if (this.#deletableEarly.has(place.path)) continue;

      if (present !== undefined) {
        yield { ...present, createRevision: 1, tag: "outside" };
        continue;
      }

      const isWanted = this.#selection.has(place) || place.resource === VOLUMES;
      const isNeeded = isWanted || isContainer(place) || place.resource === SERVICES || place.resource === CLAIMS;
      if (!isNeeded || runsOnce(place) || isBeingDeleted(this.#objectOf(past!))) continue;

      const { key, value } = past!;
      yield { key, value, modRevision: 1, createRevision: 1, tag: "outside" };
      yield { key, value: new Uint8Array(), modRevision: 2, createRevision: 0, tag: isWanted ? "inside" : "outside" };
    }
  }

  #compare({ place, past, present }: Pair, plan: Plan): void {
    if (present === undefined) return this.#explainNotCreated(place, past!, plan);
    if (past !== undefined && isSameValue(past.value, present.value)) return;

    const decoded = this.#decode(present.key, present.value, present.modRevision);
    const isNoObject = decoded.kind !== "encrypted" && objectOf(decoded) === undefined;
    const wasOverwritten = isNoObject && past !== undefined && this.#objectOf(past) !== undefined;
    if (wasOverwritten) {
      const why = decoded.kind === "unknown" ? decoded.why : "they are not objects";
      return plan.miss(place, `they cannot be read: ${why}. ${CORRUPT_VALUE_ADVICE}`);
    }

    const now = this.#readWhole(place, present, plan);
    if (now === undefined) return;
    if (past === undefined) return this.#planDeletion(place, now, plan);

    const then = this.#readWhole(place, past, plan);
    if (then !== undefined) this.#planUpdate(place, { then, now }, plan);
  }

  #explainNotCreated(place: Place, past: StateVersion, plan: Plan): void {
    const then = this.#objectOf(past);
    if (isBeingDeleted(then)) {
      plan.leaveOut(place, "they were being deleted at that moment");
    } else if (runsOnce(place)) {
      const isOwned = then !== undefined && isMaintained(place, then);
      const mayHaveFinished = 'they may have finished since. "quorate undelete" brings back those that have not';
      plan.leaveOut(place, isOwned ? MAINTAINED : mayHaveFinished);
    }
  }

  #planUpdate(place: Place, { then, now }: Record<"then" | "now", ApiObject>, plan: Plan): void {
    const definition = this.#referredObject(definitionOf(place));
    const managers = then.metadata.managedFields ?? [];
    const object = contentOf(then, definition);
    const isMadeAgain = now.metadata.uid !== then.metadata.uid;
    keepPresentFields(place, object, now, isMadeAgain);

    // The API server chooses the version in which it stores an object, so no write brings that back.
    const differs = inlineOf(object) !== inlineOf({ ...contentOf(now, definition), apiVersion: object.apiVersion });

    const isInOtherVersion = object.apiVersion !== then.apiVersion;
    const update = { place, present: now, definition, object, managers, isInOtherVersion };

    const isLeftToController = this.#isMaintained(place, now) || isMaintained(place, then);
    if (isBeingDeleted(now)) {
      if (isLeftToController || isBeingDeleted(then)) plan.leaveOut(place, "they are being deleted");
      else plan.miss(place, "they are still being deleted");
      return;
    }

    noteNewOwners(place, { then, now }, plan);

    // Most of a Job's or Pod's spec is immutable, and a Helm hook makes its Job again for each release.
    const isOtherRun = runsOnce(place) && isMadeAgain;
    const podOrdinals = this.#podOrdinals.of(place);

    if (differs && isLeftToController) {
      plan.leaveOut(place, MAINTAINED);
    } else if (differs && isOtherRun) {
      return plan.leaveOut(place, "they were made again since, and a Job or Pod cannot be changed into an earlier one");
    } else if (differs && isStorage(place)) {
      plan.leaveOut(place, "data depends on a claim or volume. Change them yourself");
      noteOtherVolume(place, { then, now }, plan);
    } else if (differs && deletesClaims(place, { wanted: object, present: now }, podOrdinals)) {
      return plan.miss(place, DELETE_CLAIMS);
    } else if (differs) {
      this.#requireClaims(place, object, plan);
      return plan.update(update);
    }

    // A manager that has applied the same values shares those fields, and the next deployment conflicts with it.
    const hasOtherManagers = !haveSameManagers(managers, now.metadata.managedFields);
    if (awaitsManagers(now.metadata.managedFields)) {
      plan.steps.push({ action: "finish", place, present: now, managers });
      return;
    }

    const staysAsItIs = isLeftToController || isStorage(place) || isOtherRun;
    if (!hasOtherManagers || staysAsItIs) return;

    // The managers alone are not worth a write that may fail, which would hold up the rest of the plan.
    const obstacle = isInOtherVersion ? "their stored version is no longer served" : obstacleTo(update);
    if (obstacle === null) plan.steps.push({ action: "update", ...update });
    else plan.leaveOut(place, `only their field managers differ, and ${obstacle}`);
  }

  /** A StatefulSet that gets its replicas back makes each claim that is missing, with an empty volume. */
  #requireClaims(place: Place, wanted: ApiObject, plan: Plan): void {
    if (place.resource !== "statefulsets") return;

    const missing = claimsOf(wanted, place).find((path) => this.#unselectedLostClaims.has(path));
    if (missing !== undefined) plan.lack(place, missingClaimText(missing));
  }

  #planDeletion(place: Place, now: ApiObject, plan: Plan): void {
    if (isBeingDeleted(now)) return plan.leaveOut(place, "they are being deleted");
    if (this.#isMaintained(place, now) || isPlaceholder(place, now)) return plan.leaveOut(place, MAINTAINED);
    if (isStorage(place) || isVolumeSnapshot(place) || isContainer(place)) {
      return plan.leaveOut(place, "they are newer, but may hold data. Delete them yourself");
    }

    const dependents = this.#allDependentsOf(now);
    const precious = dependents.find(({ mustStay }) => mustStay);
    if (precious !== undefined) {
      plan.leaveOut(place, OWN_DATA);
      return plan.note(place, `its deletion would take ${precious.path} along`);
    }

    const unknown = this.#unreadable.filter(({ namespace }) => place.namespace === "" || namespace === place.namespace);
    if (unknown.length > 0)
      plan.lack(place, `its deletion may take along ${examplesOf(unknown)}, which cannot be read`);

    if (dependents.length > 0) plan.note(place, `its deletion takes along ${examplesOf(dependents)}`);
    plan.steps.push({ action: "delete", place, present: now, definition: this.#referredObject(definitionOf(place)) });

    // A finalizer, such as a load balancer's, keeps the object and its addresses for an unknown time.
    const vanishesAtOnce = (now.metadata.finalizers ?? []).length === 0;
    const ownsNoData = unknown.length === 0 && dependents.every(({ path }) => path.startsWith("endpointslices/"));
    if (mayObstruct(place) && vanishesAtOnce && ownsNoData) this.#deletableEarly.add(place.path);
  }

  /** The Endpoints of a Service with a selector have a controller, but no reference to it. */
  #isMaintained(place: Place, now: ApiObject): boolean {
    const service = place.resource === ENDPOINTS ? this.#referredObject(serviceOf(place)) : undefined;
    return service?.spec?.selector !== undefined || isMaintained(place, now);
  }

  /** Returns what an object owns, also through other objects. Owners may form a cycle. */
  #allDependentsOf(owner: ApiObject): Dependent[] {
    this.#dependents ??= this.#readDependents();

    const found = new Set(this.#dependents.get(owner.metadata.uid));
    for (const { uid } of found) {
      for (const dependent of this.#dependents.get(uid) ?? []) found.add(dependent);
    }
    return [...found];
  }

  #readDependents(): Map<string | undefined, Dependent[]> {
    const byOwner = new Map<string | undefined, Dependent[]>();
    for (const { place, past, present } of this.#pairs()) {
      if (present === undefined) continue;

      const decoded = this.#decode(present.key, present.value, present.modRevision);
      const object = objectOf(decoded);
      if (object === undefined) {
        const mayHaveNewOwner = past === undefined || !isSameValue(past.value, present.value);
        if (mayHaveNewOwner && decoded.kind !== "other") this.#unreadable.push(place);
        continue;
      }

      const holdsData = isContainer(place) || isVolumeSnapshot(place) || (isStorage(place) && !isEphemeral(object));
      const dependent = { path: place.path, uid: object.metadata.uid, mustStay: holdsData || past !== undefined };
      for (const { uid } of object.metadata.ownerReferences ?? []) {
        const siblings = byOwner.get(uid) ?? [];
        siblings.push(dependent);
        byOwner.set(uid, siblings);
      }
    }
    return byOwner;
  }

  /** Returns the object if all of it can be decoded. Otherwise it records in the plan why not. */
  #readWhole(place: Place, { key, value, modRevision }: StateVersion, plan: Plan): ApiObject | undefined {
    const decoded = this.#decode(key, value, modRevision);
    if (decoded.kind === "encrypted" || decoded.kind === "unknown") {
      plan.miss(place, `they cannot be read: ${decoded.why}`);
      return undefined;
    }

    const object = objectOf(decoded);
    if (object === undefined) plan.leaveOut(place, "they are not objects");
    return object;
  }

  #referredObject(path: string): ApiObject | undefined {
    const version = this.#referred.get(path);
    return version && this.#objectOf(version);
  }

  #objectOf({ key, value, modRevision }: StateVersion): ApiObject | undefined {
    return objectOf(this.#decode(key, value, modRevision));
  }

  *#pairs(): Generator<Pair> {
    let past: StateVersion | undefined;
    let present: StateVersion | undefined;

    for (const { place, version, isLastOfKey } of placedVersions(this.#selection.root, this.#versions)) {
      if (version.tag === "past") past = version;
      else present = version;
      if (!isLastOfKey) continue;

      yield { place, past, present };
      past = undefined;
      present = undefined;
    }
  }
}

/** After a new installation, the old passwords come back beside the new data. */
function noteOtherVolume(place: Place, { then, now }: Record<"then" | "now", ApiObject>, plan: Plan): void {
  const oldName = then.spec?.volumeName;
  if (!oldName || oldName === now.spec?.volumeName) return;

  plan.note(place, `it does not get its volume ${oldName} back, so its data may not match the reverted Secrets`);
}

/** An owner that was made again has another UID, but is not new. */
function noteNewOwners(place: Place, { then, now }: Record<"then" | "now", ApiObject>, plan: Plan): void {
  const ownersOf = ({ metadata }: ApiObject): string[] =>
    (metadata.ownerReferences ?? []).map(({ kind, name }) => `${kind} ${name}`);

  const oldOwners = ownersOf(then);
  for (const owner of ownersOf(now)) {
    if (!oldOwners.includes(owner))
      plan.note(place, `it keeps its new owner, the ${owner}, and may be deleted with that`);
  }
}

function noteDefinition(step: Step, plan: Plan): void {
  if (step.place.resource !== DEFINITIONS) return;
  if (step.action === "create") return plan.note(step.place, 'its objects come back only with "quorate undelete"');

  const changesSchema =
    step.action === "update" && inlineOf(step.object.spec?.versions) !== inlineOf(step.present.spec?.versions);
  if (changesSchema) plan.note(step.place, "its objects lose any field that the earlier schema lacks");
}

function isSameValue(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, i) => byte === b[i]);
}

const EXAMPLES_MAX = 3;

function examplesOf(dependents: readonly Pick<Dependent, "path">[]): string {
  const paths = dependents.slice(0, EXAMPLES_MAX).map(({ path }) => path);
  const restCount = dependents.length - paths.length;
  return restCount === 0 ? paths.join(", ") : `${paths.join(", ")} and ${restCount} more`;
}
