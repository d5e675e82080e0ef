/**
 * Plans how deleted objects come back through the API server, for `quorate undelete`.
 *
 *     selection.ts ─▶ deletion-history.ts ─▶ deletion-choice.ts ─▶ leave out ─▶ resource-rules.ts ─▶ order
 *
 * The API server gives each created object a new UID, so nothing in the plan may refer to the UID of a deleted one.
 * What exists is left out, so the plan can be made and applied again after any failure.
 */
import { withoutUnknownFields } from "../decoding/decode-object.ts";
import { chooseDeletions, firstRelevantRevision, previousInPeriod } from "./deletion-choice.ts";
import {
  type Decode,
  type DeletedObject,
  type Deletion,
  DeletionHistory,
  isDuring,
  type Version,
} from "./deletion-history.ts";
import { checkUninstalls, holdBackChangedReleases } from "./helm-releases.ts";
import { awaitsManagers } from "./managed-fields.ts";
import {
  type ApiObject,
  contentOf,
  controllerOf,
  isBeingDeleted,
  isEphemeral,
  type OwnerReference,
  objectOf,
  remove,
  servedVersionOf,
} from "./object-fields.ts";
import { NOT_SERVED, Plan } from "./plan.ts";
import { PodOrdinals } from "./pod-ordinals.ts";
import { addressesOf, byRank, type Context, claimOf, MADE_AGAIN, ruleOf } from "./resource-rules.ts";
import type { Selection } from "./selection.ts";
import {
  CLAIMS,
  containersOf,
  definitionOf,
  NAMESPACES,
  type Place,
  placeOf,
  SERVICES,
  statefulSetOf,
  VOLUMES,
} from "./storage-keys.ts";

interface Candidate {
  readonly place: Place;
  readonly deletion: Deletion;
  /** The version that counts. */
  readonly before: ApiObject;
  readonly last: ApiObject;
  readonly unknownFields: readonly string[];
}

const EXIST_AGAIN = "they exist again";

/**
 * `versions` are those that the selection's filter accepts, from before the period until now. They are sorted by key
 * and age, and are iterated several times.
 */
export function planRecovery(selection: Selection, versions: Iterable<Version>, decode: Decode): Plan {
  const plan = new Plan();
  const history = new DeletionHistory(selection.root, versions, decode);
  new Planner(selection, history, plan).run();

  const readPresent = (isWanted: (place: Place) => boolean) =>
    history.present((place) => selection.has(place) && isWanted(place));
  holdBackChangedReleases(plan, history, readPresent);
  checkUninstalls(plan, readPresent, '"quorate revert" undoes an uninstall, with a --to before it began');
  return plan;
}

/** Like {@link planRecovery}, but adds to the plan of a revert, which has its own check of Helm's records. */
export function addRecovery(selection: Selection, versions: Iterable<Version>, decode: Decode, plan: Plan): void {
  new Planner(selection, new DeletionHistory(selection.root, versions, decode), plan).run();
}

class Planner {
  readonly #plan: Plan;
  readonly #selection: Selection;
  /** For claims, a namespace's key selects its contents too. */
  readonly #selectionWithContents: Selection;
  readonly #history: DeletionHistory;
  /** The deletions to undo, by path. */
  readonly #chosen: ReadonlyMap<string, Deletion>;
  readonly #candidates = new Map<string, Candidate>();
  readonly #ruledOut = new Set<string>();
  /** The cluster IPs and node ports that Services have, or get by the plan. */
  readonly #reserved = new Set<string | number>();
  #present = new Map<string, ApiObject>();
  /** The UIDs of those in `#present` that are not being deleted. */
  readonly #livingUids = new Set<string | undefined>();
  /** The replica numbers of the Pods in `#present`. */
  readonly #podOrdinals = new PodOrdinals();

  constructor(selection: Selection, history: DeletionHistory, plan: Plan) {
    this.#plan = plan;
    this.#selection = selection;
    this.#selectionWithContents = selection.withContents();
    this.#history = history;

    const choice = chooseDeletions(history, selection);
    this.#chosen = choice.chosen;
    this.#plan.firstRelevantRevision = firstRelevantRevision(choice, history, selection);
    for (const { key, reason } of choice.passedOver) this.#plan.leaveOut(key.place, reason);
  }

  run(): void {
    for (const deleted of this.#history.objectsBefore(this.#chosen)) this.#consider(deleted);
    this.#readPresent();

    // An object's fate depends only on those that are created before it.
    for (const candidate of [...this.#candidates.values()].sort(byRank)) {
      const returns = this.#decide(candidate);
      if (!returns) this.#candidates.delete(candidate.place.path);
    }

    this.#noteEndangeredVolumes();

    this.#plan.steps.sort(byRank);
  }

  /**
   * Names the volumes that can still be saved. A namespace's deletion does not touch its claims until its Pods have
   * stopped, and then removes them at once.
   */
  #noteEndangeredVolumes(): void {
    const claimsByVolume = new Map<string, Place>();
    for (const [path, claim] of this.#present) {
      const place = placeOf(path);
      const isGoing = [path, ...containersOf(place)].some((each) => isBeingDeleted(this.#present.get(each)));
      if (isGoing && this.#isSelectedClaim(place)) claimsByVolume.set(`${VOLUMES}/${claim.spec?.volumeName}`, place);
    }
    if (claimsByVolume.size === 0) return;

    for (const [path, { metadata, spec }] of this.#history.present((place) => claimsByVolume.has(place.path))) {
      if (spec?.persistentVolumeReclaimPolicy !== "Delete") continue;

      const danger = `its volume ${metadata.name} has the reclaim policy Delete, so its data goes when the claim is gone`;
      const advice = "Set that policy to Retain at once (docs/guides/undelete-kubernetes.md)";
      this.#plan.note(claimsByVolume.get(path)!, `${danger}. ${advice}`);
    }
  }

  #isSelectedClaim(place: Place): boolean {
    return place.resource === CLAIMS && this.#selectionWithContents.has(place);
  }

  /** Keeps the object only if no controller owns it, because a busy cluster deletes very many that one does. */
  #consider({ deletion, before, last }: DeletedObject): void {
    const { place, now } = deletion.key;
    const object = objectOf(before);
    if (place.resource === VOLUMES && !this.#isVolumeWanted(place, object)) return;

    const controller = controllerOf(object?.metadata);
    const isIrreplaceable = ruleOf(place).holdsData && object !== undefined && !isEphemeral(object);
    if (controller !== undefined && !isIrreplaceable) {
      this.#plan.leaveOut(place, this.#fateUnder(controller));
    } else if (before.kind === "object" && object !== undefined) {
      const { unknownFields } = before;
      const candidate = { place, deletion, before: object, last: objectOf(last()) ?? object, unknownFields };
      this.#candidates.set(place.path, candidate);
    } else if (now === "present") {
      this.#plan.leaveOut(place, EXIST_AGAIN);
    } else if (before.kind === "other" || before.kind === "object") {
      this.#plan.leaveOut(place, "they are not objects");
    } else {
      this.#plan.miss(place, `they cannot be read: ${before.why}`);
      if (before.kind === "encrypted") this.#plan.encrypted.push(deletion);
    }
  }

  /** A claim brings along its volume. */
  #isVolumeWanted(place: Place, volume: ApiObject | undefined): boolean {
    const claimPath = volume && claimOf(volume);
    return this.#selection.has(place) || (claimPath !== undefined && this.#chosen.has(claimPath));
  }

  #fateUnder({ uid }: OwnerReference): string {
    const key = this.#history.deletionOf(uid)?.key;
    const isGone = key?.now === "absent" && !this.#chosen.has(key.place.path);
    return isGone ? "their controller is deleted too, and is not among the selected objects" : MADE_AGAIN;
  }

  /**
   * Reads all Services and namespaces, the selected claims, the objects that have a name to which a candidate refers, and
   * the Pods that it may adopt.
   */
  #readPresent(): void {
    const names = new Set<string | undefined>();
    for (const { place, before } of this.#candidates.values()) {
      names.add(place.name);
      names.add(placeOf(definitionOf(place)).name);
      names.add(before.spec?.volumeName);
      names.add(before.spec?.claimRef?.name);
      for (const owner of before.metadata.ownerReferences ?? []) names.add(owner.name);
    }
    this.#present = this.#history.present((place) => {
      const set = statefulSetOf(place);
      const mayBeAdopted = set !== undefined && this.#candidates.has(set.path);
      const isAlwaysRead = place.resource === SERVICES || place.resource === NAMESPACES || this.#isSelectedClaim(place);
      return isAlwaysRead || names.has(place.name) || mayBeAdopted;
    });

    for (const [path, object] of this.#present) {
      if (!isBeingDeleted(object)) this.#livingUids.add(object.metadata.uid);

      const place = placeOf(path);
      this.#podOrdinals.add(place);
      if (place.resource !== SERVICES) continue;

      for (const address of addressesOf(object)) this.#reserved.add(address);
    }
  }

  /** Adds the candidate to the plan. Returns true if it is created. */
  #decide(candidate: Candidate): boolean {
    const { place, deletion, before } = candidate;
    const context = this.#contextOf(candidate);
    const reason = ruleOf(place).leaveOut?.(before, context);
    const danger = ruleOf(place).refuse?.(before, context);
    const missing = containersOf(place).find((path) => context.isDeleted(path) && !this.#candidates.has(path));

    if (reason) {
      this.#plan.leaveOut(place, reason);
      this.#ruledOut.add(place.path);
    } else if (deletion.key.now === "present") {
      this.#resume(candidate, context);
    } else if (deletion.key.now === "being-deleted") {
      this.#plan.miss(place, "they are still being deleted");
    } else if (missing !== undefined) {
      this.#plan.miss(place, `${missing} must be back first`);
    } else if (servedVersionOf(before, this.#definitionFor(place)) === null) {
      this.#plan.miss(place, NOT_SERVED);
    } else if (danger) {
      this.#plan.miss(place, danger);
    } else {
      this.#create(candidate, context);
      return true;
    }
    return false;
  }

  /** Plans what a stopped run has left undone for an object that exists again. */
  #resume(candidate: Candidate, context: Context): void {
    const { place, before } = candidate;
    const rule = ruleOf(place);
    const present = this.#present.get(place.path);
    if (present === undefined) return this.#plan.leaveOut(place, EXIST_AGAIN);
    if (rule.isPlaceholder?.(present)) return context.update(place.path, this.#withLivingOwners(candidate));

    this.#plan.leaveOut(place, EXIST_AGAIN);
    if (awaitsManagers(present.metadata.managedFields)) {
      this.#plan.steps.push({ action: "finish", place, present, managers: before.metadata.managedFields ?? [] });
    }
    rule.resume?.(present, context);
  }

  #create(candidate: Candidate, context: Context): void {
    const { place, deletion, before, unknownFields } = candidate;
    const object = withoutUnknownFields(contentOf(this.#withLivingOwners(candidate), this.#definitionFor(place)));

    this.#noteOtherDeletions(deletion);
    if (!deletion.isSeenBeginning) context.lack("its deletion began before the period: give an earlier --since");
    if (unknownFields.length > 0) context.lack(`it loses fields that this release does not know: ${unknownFields}`);

    ruleOf(place).prepare?.(object, context);

    const managers = before.metadata.managedFields ?? [];
    const isInOtherVersion = object.apiVersion !== before.apiVersion;
    this.#plan.steps.push({ action: "create", place, object, managers, isInOtherVersion, deletion });
  }

  /** The garbage collector would delete an object whose owners' UIDs are all gone. */
  #withLivingOwners({ place, before }: Candidate): ApiObject {
    const ownerReferences: OwnerReference[] = [];
    for (const owner of before.metadata.ownerReferences ?? []) {
      if (this.#livingUids.has(owner.uid)) ownerReferences.push(owner);
      else this.#plan.note(place, `it loses the reference to its deleted owner, the ${owner.kind} ${owner.name}`);
    }

    const metadata = { ...before.metadata, ownerReferences };
    if (ownerReferences.length === 0) remove(metadata, "ownerReferences");
    return { ...before, metadata };
  }

  #noteOtherDeletions(deletion: Deletion): void {
    const { place, deletions } = deletion.key;
    const containers = containersOf(place).flatMap((path) => this.#chosen.get(path) ?? []);
    const container = containers.find((each) => isDuring(deletion, each));
    const next = deletions.find((each) => each.firstRevision > deletion.firstRevision);

    if (next?.isInPeriod && container !== undefined) {
      // Either deletion may be the mistake, so the user has to choose.
      const choice = `--since ${container.lastRevision + 1} for the later deletion, or --until ${container.lastRevision} for that of ${container.key.place.path}`;
      this.#plan.lack(place, `it was made and deleted again later. Give ${choice}`);
    } else if (next !== undefined) {
      // A resumed run has the period of the first, and somebody may have deleted on purpose what that has brought back.
      this.#plan.note(place, `it was made and deleted again later. --since ${next.firstRevision} selects that version`);
    }

    // One note about a namespace or definition stands for all its objects.
    if (container !== undefined) return;

    const previous = previousInPeriod(deletion);
    if (previous !== undefined) {
      const advice = `This is the last one, and --until ${previous.lastRevision} selects the one before`;
      this.#plan.note(place, `it was deleted more than once. ${advice}`);
    }
  }

  #definitionFor(place: Place): ApiObject | undefined {
    const path = definitionOf(place);
    return this.#candidates.get(path)?.before ?? this.#present.get(path);
  }

  #contextOf({ place, deletion, before, last }: Candidate): Context {
    return {
      place,
      deletion,
      before,
      last,
      present: (path) => this.#present.get(path),
      returning: (path) => this.#candidates.get(path)?.before,
      isDeleted: (path) => (this.#history.keys.get(path)?.now ?? "present") !== "present",
      isRuledOut: (path) => this.#ruledOut.has(path),
      podOrdinals: () => this.#podOrdinals.of(place),
      reserve: (address) => {
        if (this.#reserved.has(address)) return false;

        this.#reserved.add(address);
        return true;
      },
      note: (text) => this.#plan.note(place, text),
      lack: (text) => this.#plan.lack(place, text),
      update: (path, wanted) => {
        this.#plan.update({
          place: placeOf(path),
          present: this.#present.get(path)!,
          definition: undefined,
          object: contentOf(wanted, undefined),
          managers: wanted.metadata.managedFields ?? [],
        });
      },
    };
  }
}
