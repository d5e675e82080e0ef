/**
 * Finds the deletions in the history of the API server's keys, and each object as it was before its deletion began.
 *
 * A deletion is a span of revisions, from the first version with a deletionTimestamp to the key's removal. It may be
 * part of a larger one, that of the object's namespace, definition or owner, during which controllers already change
 * the object. So the version that counts is the last before the earliest of these beginnings:
 *
 *     namespace   ──────┤ being deleted ───────────────────────────────┤ removed
 *     Deployment  ─ v1 ─── v2 ───┤ removed                                           v1 counts
 *     claim       ─ v1 ─────────────┤ being deleted ─ v3 ─┤ removed                  v1 counts
 *
 * The history may be far larger than memory. It is read in several passes, and only facts about deleted keys are kept.
 */
import type { Decoded } from "../decoding/decode-object.ts";
import { type ApiObject, controllerOf, isBeingDeleted, type Metadata, objectOf } from "./object-fields.ts";
import { containersOf, type Place, type PlacedVersion, placedVersions } from "./storage-keys.ts";

export interface Version {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly modRevision: number;
  /** 0 if this is the key's removal. */
  readonly createRevision: number;
  /** Whether the change was made in the period that the user has selected. */
  readonly tag: "inside" | "outside";
  readonly stamp?: { readonly timeMs: number } | undefined;
}

export type Decode = (key: Uint8Array, value: Uint8Array, modRevision: number) => Decoded;

export interface Deletion {
  readonly key: DeletedKey;
  /** The revision of the deleted object's first known version. */
  readonly appearedRevision: number;
  readonly firstRevision: number;
  /** The revision of the key's removal; Infinity while the object is being deleted. */
  lastRevision: number;
  /** When it began (Unix time, ms); 0 if unknown. */
  readonly timeMs: number;
  /** True if the key's removal has no time, as between two backups. Its last versions may then be unknown. */
  isEndUndated?: boolean;
  /** True if it began or ended in the period. */
  isInPeriod: boolean;
  /** False if the history has no version from before it. */
  readonly isSeenBeginning: boolean;
  /** True if the history has a version with the deletionTimestamp. */
  readonly isMarked: boolean;
  readonly ownerUids: readonly string[];
  readonly hasController: boolean;
}

/** What the history has of a deleted object. */
export interface DeletedObject {
  readonly deletion: Deletion;
  /** The version that counts. */
  readonly before: Decoded;
  /** Decodes the last version before the key's removal. */
  last(): Decoded;
}

export interface DeletedKey {
  readonly place: Place;
  /** Oldest first. */
  readonly deletions: Deletion[];
  now: "absent" | "present" | "being-deleted";
}

/** True if `part` began while `whole` was under way. */
export function isDuring(part: Deletion, whole: Deletion): boolean {
  return whole.firstRevision <= part.firstRevision && part.firstRevision <= whole.lastRevision;
}

export class DeletionHistory {
  /** The keys that were deleted or are being deleted, by path. */
  readonly keys: Map<string, DeletedKey> = new Map();
  readonly #byUid = new Map<string, Deletion>();
  readonly #root: string;
  readonly #versions: Iterable<Version>;
  readonly #decode: Decode;

  /** `versions` are sorted by key and age, all begin with `root`, and can be iterated several times. */
  constructor(root: string, versions: Iterable<Version>, decode: Decode) {
    this.#root = root;
    this.#versions = versions;
    this.#decode = decode;
    this.#findKeys();
    this.#findDeletions();
  }

  /** Yields the object of each of `chosen`, which is by path. */
  *objectsBefore(chosen: ReadonlyMap<string, Deletion>): Generator<DeletedObject> {
    let before: Version | undefined;
    let last: Version | undefined;
    let beginning: number | undefined;

    for (const { place, version, isLastOfKey } of this.#walk()) {
      const deletion = chosen.get(place.path);
      if (deletion === undefined) continue;

      beginning ??= this.beginningOf(deletion);
      if (version.modRevision < beginning) before = isRemoval(version) ? undefined : version;
      if (!isRemoval(version) && version.modRevision <= deletion.lastRevision) {
        // An object that was created during the larger deletion counts with its first version.
        before ??= version;
        last = version;
      }
      if (!isLastOfKey) continue;

      const kept = last;
      yield { deletion, before: this.#decoded(before), last: () => this.#decoded(kept) };
      before = undefined;
      last = undefined;
      beginning = undefined;
    }
  }

  /** Returns the objects that exist now, by path, as far as they are wanted and can be decoded. */
  present(isWanted: (place: Place) => boolean): Map<string, ApiObject> {
    const objects = new Map<string, ApiObject>();
    for (const { place, version, isLastOfKey } of this.#walk()) {
      if (!isLastOfKey || !isWanted(place)) continue;

      const object = objectOf(this.#decoded(version));
      if (object !== undefined) objects.set(place.path, object);
    }
    return objects;
  }

  deletionOf(uid: string): Deletion | undefined {
    return this.#byUid.get(uid);
  }

  /** Returns the deletions of the key at `path`, oldest first. */
  deletionsAt(path: string): readonly Deletion[] {
    return this.keys.get(path)?.deletions ?? [];
  }

  /** Returns the deletion, and the larger ones that it is part of. Owners may form a cycle. */
  wholesOf(deletion: Deletion): Deletion[] {
    const wholes = new Set([deletion]);
    for (const part of wholes) {
      const containers = containersOf(part.key.place).flatMap((path) => this.deletionsAt(path));
      for (const container of containers) {
        if (isDuring(part, container)) wholes.add(container);
      }

      const owners = part.ownerUids.flatMap((uid) => this.#byUid.get(uid) ?? []);
      for (const owner of owners) {
        if (owner.firstRevision <= part.firstRevision) wholes.add(owner);
      }
    }
    return [...wholes];
  }

  /** Returns the revision at which the earliest of `wholesOf` began. */
  beginningOf(deletion: Deletion): number {
    return Math.min(...this.wholesOf(deletion).map(({ firstRevision }) => firstRevision));
  }

  /** Decodes at most the last version of a key, because most keys that change often are never deleted. */
  #findKeys(): void {
    let isChanged = false;
    for (const { place, version, isLastOfKey } of this.#walk()) {
      if (version.tag === "inside") isChanged = true;

      const isSuspect = isLastOfKey && (isChanged || place.namespace === "");
      const hasDeletion = isRemoval(version) || (isSuspect && isBeingDeleted(objectOf(this.#decoded(version))));
      if (hasDeletion) this.keys.set(place.path, { place, deletions: [], now: "absent" });

      if (isLastOfKey) isChanged = false;
    }
  }

  #findDeletions(): void {
    let life: Life | undefined;
    for (const { place, version, isLastOfKey } of this.#walk()) {
      const key = this.keys.get(place.path);
      if (key === undefined) continue;

      const object = objectOf(this.#decoded(version));
      key.now = stateOf(version, object);

      if (key.now === "present") {
        const isSameObject = life !== undefined && life.deletion === undefined;
        const appearedRevision = isSameObject ? life!.appearedRevision : version.modRevision;
        life = { appearedRevision, intact: object?.metadata ?? {} };
      } else {
        life ??= { appearedRevision: version.modRevision };
        life.deletion ??= this.#begin(key, version, life, object?.metadata);

        // An object that was put back with its deletionTimestamp is removed a second time by the same deletion.
        if (key.now === "absent") end(life.deletion, version);
      }

      if (isLastOfKey) life = undefined;
    }
  }

  #begin(key: DeletedKey, version: Version, life: Life, marked: Metadata | undefined): Deletion {
    const metadata = life.intact ?? marked;
    const deletion: Deletion = {
      key,
      appearedRevision: life.appearedRevision,
      firstRevision: version.modRevision,
      lastRevision: Infinity,
      timeMs: version.stamp?.timeMs ?? 0,
      isInPeriod: version.tag === "inside",
      isSeenBeginning: life.intact !== undefined,
      isMarked: marked !== undefined,
      ownerUids: metadata?.ownerReferences?.map((owner) => owner.uid) ?? [],
      hasController: controllerOf(metadata) !== undefined,
    };

    key.deletions.push(deletion);
    if (metadata?.uid !== undefined) this.#byUid.set(metadata.uid, deletion);
    return deletion;
  }

  #decoded(version: Version | undefined): Decoded {
    if (version === undefined || isRemoval(version)) return { kind: "unknown", why: "no version is stored" };
    return this.#decode(version.key, version.value, version.modRevision);
  }

  #walk(): Generator<PlacedVersion<Version>> {
    return placedVersions(this.#root, this.#versions);
  }
}

/** One object under a key, from its creation to its removal. */
interface Life {
  readonly appearedRevision: number;
  /** The metadata of its last version without a deletionTimestamp. */
  readonly intact?: Metadata;
  deletion?: Deletion;
}

function isRemoval(version: Version): boolean {
  return version.createRevision === 0;
}

function stateOf(version: Version, object: ApiObject | undefined): DeletedKey["now"] {
  if (isRemoval(version)) return "absent";
  return isBeingDeleted(object) ? "being-deleted" : "present";
}

function end(deletion: Deletion, removal: Version): void {
  deletion.lastRevision = removal.modRevision;
  deletion.isEndUndated = !removal.stamp?.timeMs;
  if (removal.tag === "inside") deletion.isInPeriod = true;
}
