/**
 * Plans how deleted objects come back through the API server, for `quorate undelete -w yaml`.
 *
 *     selection.needs(key) ─▶ deletion-history.ts ─▶ leave out ─▶ remove what the server sets ─▶ resource-rules.ts ─▶ order
 *
 * The API server gives each created object a new UID, so nothing in the output may refer to the UID of a deleted one.
 * What exists is left out, so the plan can be made and applied again after any failure.
 */
import { type Decoded, withoutUnknownFields } from "../decoding/decode-object.ts";
import { type Decode, type Deletion, DeletionHistory, isDuring, type Version } from "./deletion-history.ts";
import { type ApiObject, isBeingDeleted, type OwnerReference, objectOf, remove } from "./object-fields.ts";
import { addressesOf, type Context, claimOf, MADE_AGAIN, RECORDS, rankOf, ruleOf } from "./resource-rules.ts";
import { containersOf, definitionOf, type Place, placeOf, SERVICES, VOLUMES } from "./storage-keys.ts";

/** The objects that the user asks for. */
export class Selection {
  readonly root: string;
  readonly #prefix: Place;
  readonly #namespace: string;

  /** `prefix` is a key under `root`, or its first whole segments. An empty `namespace` selects all objects. */
  constructor(root: string, prefix: string, namespace: string) {
    this.root = root;
    this.#prefix = placeOf(prefix.slice(root.length));
    this.#namespace = namespace;
  }

  has({ path, namespace }: Place): boolean {
    const isInNamespace = ["", namespace].includes(this.#namespace) || path === `namespaces/${this.#namespace}`;
    return isInNamespace && `/${path}/`.startsWith(`/${this.#prefix.path}`.replace(/\/?$/, "/"));
  }

  /** True if the plan needs this key's history: for the object itself, or as an owner, a volume or a Service. */
  needs(key: string): boolean {
    const place = placeOf(key.slice(this.root.length));
    if (RECORDS.has(place.resource)) return place.resource === this.#prefix.resource && this.has(place);
    const wanted = this.#namespace || this.#prefix.namespace;
    return wanted === "" || ["", wanted].includes(place.namespace) || place.resource === SERVICES;
  }
}

export interface RecoveryPlan {
  /** The objects to apply, in this order. One without a deletion exists, and is changed. */
  readonly objects: { readonly place: Place; readonly object: ApiObject; readonly deletion?: Deletion }[];
  /** The paths of what is left out, by the reason, which is a clause about several objects. */
  readonly leftOut: Map<string, string[]>;
  /** The deletions of the values that could not be decrypted. They are in `leftOut` too. */
  readonly encrypted: Deletion[];
  /** What the user should know about single objects, by path. */
  readonly notes: [path: string, text: string][];
  /** False if something is missing from `objects` that no controller makes again and that could still come back. */
  isComplete: boolean;
}

interface Candidate {
  readonly place: Place;
  readonly deletion: Deletion;
  readonly object: ApiObject;
  readonly last: ApiObject;
  readonly unknownFields: readonly string[];
}

const SET_BY_SERVER = ["uid", "resourceVersion", "generation", "selfLink", "managedFields", "creationTimestamp"];

/**
 * `versions` are those of the keys that the selection needs, from before the period until now. They are sorted by key
 * and age, and are iterated four times.
 */
export function planRecovery(selection: Selection, versions: Iterable<Version>, decode: Decode): RecoveryPlan {
  return new Planner(selection, new DeletionHistory(selection.root, versions, decode)).run();
}

class Planner {
  readonly #plan: RecoveryPlan = { objects: [], leftOut: new Map(), encrypted: [], notes: [], isComplete: true };
  readonly #selection: Selection;
  readonly #history: DeletionHistory;
  /** The last deletion in the period of each selected key, by path. */
  readonly #chosen = new Map<string, Deletion>();
  readonly #candidates = new Map<string, Candidate>();
  readonly #ruledOut = new Set<string>();
  readonly #reserved = new Set<string | number>();
  #present = new Map<string, ApiObject>();

  constructor(selection: Selection, history: DeletionHistory) {
    this.#selection = selection;
    this.#history = history;
  }

  run(): RecoveryPlan {
    this.#choose();
    for (const found of this.#history.objectsBefore(this.#chosen)) this.#consider(...found);
    this.#readPresent();
    const uids = new Set(
      [...this.#present.values()].flatMap((each) => (isBeingDeleted(each) ? [] : each.metadata.uid)),
    );
    // An object's fate depends only on those that are created before it.
    for (const candidate of [...this.#candidates.values()].sort((a, b) => rankOf(a.place) - rankOf(b.place))) {
      const context = this.#contextOf(candidate);
      if (this.#isLeftOut(candidate, context)) this.#candidates.delete(candidate.place.path);
      else this.#bringBack(candidate, context, uids);
    }
    this.#plan.objects.sort((a, b) => rankOf(a.place) - rankOf(b.place));
    return this.#plan;
  }

  /**
   * An object brings along what was deleted with it: its contents, what it owned, and a Service its Endpoints. So does a
   * claim its volume, which only the volume's value tells.
   */
  #choose(): void {
    const { keys } = this.#history;
    for (const [path, { place, deletions }] of keys) {
      const service = place.resource === "services/endpoints" ? path.replace(place.resource, SERVICES) : [];
      const larger = [containersOf(place), service].flat().flatMap((each) => keys.get(each)?.deletions ?? []);
      // A namespace may be stuck for hours, so that its objects were deleted before the period.
      const recent = larger.filter(isInPeriod);
      const deletion = deletions.findLast((each) => each.isInPeriod || recent.some((whole) => isDuring(each, whole)));
      if (deletion === undefined) continue;
      const wholes = [deletion, ...recent].flatMap((each) => this.#history.wholesOf(each));
      if (place.resource === VOLUMES || wholes.some(({ key }) => this.#selection.has(key.place)))
        this.#chosen.set(path, deletion);
    }
  }

  /** Keeps the object only if no controller owns it, because a busy cluster deletes very many that one does. */
  #consider(deletion: Deletion, before: Decoded, last: () => Decoded): void {
    const { place, now } = deletion.key;
    const object = objectOf(before);
    if (place.resource === VOLUMES && !this.#selection.has(place) && !this.#chosen.has((object && claimOf(object))!))
      return;
    const controller = object?.metadata.ownerReferences?.find((owner) => owner.controller === true);
    // What a Pod owns is ephemeral, except a StatefulSet's claim under `whenScaled: Delete`, which is named after it.
    const isEphemeral = controller?.kind === "Pod" && !place.name.endsWith(`-${controller.name}`);
    if (controller !== undefined && (!ruleOf(place).holdsData || isEphemeral)) {
      this.#leaveOut(place, this.#fateUnder(controller));
    } else if (before.kind === "object" && object !== undefined) {
      const { unknownFields } = before;
      this.#candidates.set(place.path, { place, deletion, object, last: objectOf(last()) ?? object, unknownFields });
    } else if (now === "present") this.#leaveOut(place, "they exist again");
    else if (before.kind === "other" || before.kind === "object") this.#leaveOut(place, "they are not objects");
    else {
      this.#miss(place, `they cannot be read: ${before.why}`);
      if (before.kind === "encrypted") this.#plan.encrypted.push(deletion);
    }
  }

  #fateUnder({ uid }: OwnerReference): string {
    const key = this.#history.deletionOf(uid)?.key;
    const isGone = key?.now === "absent" && !this.#chosen.has(key.place.path);
    return isGone ? "their controller is deleted too, and is not among the selected objects" : MADE_AGAIN;
  }

  #readPresent(): void {
    const names = new Set<string | undefined>();
    for (const { place, object } of this.#candidates.values()) {
      for (const { name } of [place, placeOf(definitionOf(place)), ...(object.metadata.ownerReferences ?? [])])
        names.add(name);
      names.add(object.spec?.volumeName).add(object.spec?.claimRef?.name);
    }
    this.#present = this.#history.present(({ resource, name }) => resource === SERVICES || names.has(name));
    for (const [path, object] of this.#present)
      if (placeOf(path).resource === SERVICES) for (const address of addressesOf(object)) this.#reserved.add(address);
  }

  #isLeftOut({ place, deletion, object }: Candidate, context: Context): boolean {
    const rule = ruleOf(place);
    const reason = rule.leaveOut?.(object, context);
    const missing = containersOf(place).find((path) => context.isDeleted(path) && !this.#candidates.has(path));
    if (reason) {
      this.#leaveOut(place, reason);
      this.#ruledOut.add(place.path);
    } else if (deletion.key.now === "present") {
      this.#leaveOut(place, "they exist again");
      rule.resume?.(this.#present.get(place.path) ?? object, context);
    } else if (deletion.key.now === "being-deleted") this.#miss(place, "they are still being deleted");
    else if (missing !== undefined) this.#miss(place, `${missing} must be back first`);
    else return false;
    return true;
  }

  #bringBack(candidate: Candidate, context: Context, presentUids: ReadonlySet<string | undefined>): void {
    const { place, deletion, object, unknownFields } = candidate;
    const { metadata } = object;
    // The garbage collector would delete an object whose owners' UIDs are all gone.
    const owners = metadata.ownerReferences ?? [];
    for (const { kind, name } of owners.filter(({ uid }) => !presentUids.has(uid)))
      context.note(`it loses the reference to its deleted owner, the ${kind} ${name}`);
    metadata.ownerReferences = owners.filter(({ uid }) => presentUids.has(uid));
    if (metadata.ownerReferences.length === 0) remove(metadata, "ownerReferences");
    if (deletion.key.deletions.filter(isInPeriod).length > 1)
      context.note("it was deleted more than once. This is the last one, and --until selects an earlier one");
    if (!deletion.isSeenBeginning) context.lack("its deletion began before the period: give an earlier --since");
    if (unknownFields.length > 0) context.lack(`it loses fields that this release does not know: ${unknownFields}`);
    const cleaned = this.#cleaned(place, object);
    ruleOf(place).prepare?.(cleaned, context);
    this.#plan.objects.push({ place, object: cleaned, deletion });
  }

  /** Returns a copy without what the API server or kubectl sets. */
  #cleaned(place: Place, stored: ApiObject): ApiObject {
    const object = withoutUnknownFields(stored);
    const { metadata, apiVersion } = object;
    remove(metadata, ...SET_BY_SERVER, "deletionTimestamp", "deletionGracePeriodSeconds");
    remove(metadata.annotations, "kubectl.kubernetes.io/last-applied-configuration");
    // Without the status subresource, the status of a custom resource is data like any other.
    const definition = this.#candidates.get(definitionOf(place))?.object ?? this.#present.get(definitionOf(place));
    const version = definition?.spec?.versions?.find(({ name }) => apiVersion.endsWith(`/${name}`));
    if (version === undefined || version.subresources?.status !== undefined) remove(object, "status");
    return object;
  }

  #contextOf(candidate: Candidate): Context {
    const { place } = candidate;
    return {
      ...candidate,
      present: (path) => this.#present.get(path),
      returning: (path) => this.#candidates.get(path)?.object,
      isDeleted: (path) => (this.#history.keys.get(path)?.now ?? "present") !== "present",
      isRuledOut: (path) => this.#ruledOut.has(path),
      reserve: (address) => {
        if (this.#reserved.has(address)) return false;

        this.#reserved.add(address);
        return true;
      },
      note: (text) => this.#plan.notes.push([place.path, text]),
      lack: (text) => {
        this.#plan.notes.push([place.path, text]);
        this.#plan.isComplete = false;
      },
      update: (path) => {
        const present = this.#present.get(path)!;
        const { resourceVersion } = present.metadata;
        const object = this.#cleaned(placeOf(path), present);
        // The API server then rejects the change if the object has changed since, as when a file is applied twice.
        Object.assign(object.metadata, { resourceVersion });
        this.#plan.objects.push({ place: placeOf(path), object });
      },
    };
  }

  #leaveOut({ path }: Place, reason: string): void {
    const { leftOut } = this.#plan;
    if (leftOut.get(reason)?.push(path) === undefined) leftOut.set(reason, [path]);
  }

  #miss(place: Place, reason: string): void {
    this.#leaveOut(place, reason);
    this.#plan.isComplete = false;
  }
}

function isInPeriod(deletion: Deletion): boolean {
  return deletion.isInPeriod;
}
