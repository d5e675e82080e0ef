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
import { type ApiObject, isBeingDeleted, type Metadata, objectOf } from "./object-fields.ts";
import { containersOf, type Place, placeOf } from "./storage-keys.ts";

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
  readonly ownerUids: readonly string[];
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

const UTF8 = new TextDecoder();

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

  /** Yields each of `chosen`, by path, with the object from before it and the last version that it has left. */
  *objectsBefore(chosen: ReadonlyMap<string, Deletion>): Generator<[Deletion, before: Decoded, last: () => Decoded]> {
    let before: Version | undefined;
    let last: Version | undefined;
    let beginning: number | undefined;
    for (const [{ path }, version, isLast] of this.#walk()) {
      const deletion = chosen.get(path);
      if (deletion === undefined) continue;
      beginning ??= Math.min(...this.wholesOf(deletion).map(({ firstRevision }) => firstRevision));
      const isRemoval = version.createRevision === 0;
      if (version.modRevision < beginning) before = isRemoval ? undefined : version;
      if (!isRemoval && version.modRevision <= deletion.lastRevision) {
        // An object that was created during the larger deletion counts with its first version.
        before ??= version;
        last = version;
      }
      if (!isLast) continue;
      const kept = last;
      yield [deletion, this.#decoded(before), () => this.#decoded(kept)];
      before = last = beginning = undefined;
    }
  }

  /** Returns the objects that exist now, by path, as far as they are wanted and can be decoded. */
  present(isWanted: (place: Place) => boolean): Map<string, ApiObject> {
    const objects = new Map<string, ApiObject>();
    for (const [place, version, isLast] of this.#walk()) {
      const object = isLast && isWanted(place) ? objectOf(this.#decoded(version)) : undefined;
      if (object !== undefined) objects.set(place.path, object);
    }
    return objects;
  }

  deletionOf(uid: string): Deletion | undefined {
    return this.#byUid.get(uid);
  }

  /** Returns the deletion, and the larger ones that it is part of. Owners may form a cycle. */
  wholesOf(deletion: Deletion): Deletion[] {
    const wholes = new Set([deletion]);
    for (const part of wholes) {
      const containers = containersOf(part.key.place).flatMap((path) => this.keys.get(path)?.deletions ?? []);
      for (const each of containers) if (isDuring(part, each)) wholes.add(each);
      for (const owner of part.ownerUids.flatMap((uid) => this.#byUid.get(uid) ?? []))
        if (owner.firstRevision <= part.firstRevision) wholes.add(owner);
    }
    return [...wholes];
  }

  /** Decodes at most the last version of a key, because most keys that change often are never deleted. */
  #findKeys(): void {
    let isChanged = false;
    for (const [place, version, isLast] of this.#walk()) {
      isChanged ||= version.tag === "inside";
      const isSuspect = isLast && (isChanged || place.namespace === "");
      if (version.createRevision === 0 || (isSuspect && isBeingDeleted(objectOf(this.#decoded(version)))))
        this.keys.set(place.path, { place, deletions: [], now: "absent" });
      if (isLast) isChanged = false;
    }
  }

  #findDeletions(): void {
    let intact: Metadata | undefined;
    let open: Deletion | undefined;
    for (const [{ path }, version, isLast] of this.#walk()) {
      const key = this.keys.get(path);
      if (key === undefined) continue;
      const object = objectOf(this.#decoded(version));
      key.now = version.createRevision === 0 ? "absent" : isBeingDeleted(object) ? "being-deleted" : "present";
      if (key.now === "present") {
        intact = object?.metadata ?? {};
        open = undefined;
      } else {
        open ??= this.#begin(key, version, intact, object?.metadata);
      }

      // An object that was put back with its deletionTimestamp is removed a second time by the same deletion.
      if (key.now === "absent") {
        open!.lastRevision = version.modRevision;
        open!.isEndUndated = !version.stamp?.timeMs;
        open!.isInPeriod ||= version.tag === "inside";
      }
      if (isLast) intact = open = undefined;
    }
  }

  #begin(key: DeletedKey, version: Version, intact: Metadata | undefined, marked: Metadata | undefined): Deletion {
    const { uid, ownerReferences } = intact ?? marked ?? {};
    const deletion: Deletion = {
      key,
      firstRevision: version.modRevision,
      lastRevision: Infinity,
      timeMs: version.stamp?.timeMs ?? 0,
      isInPeriod: version.tag === "inside",
      isSeenBeginning: intact !== undefined,
      ownerUids: ownerReferences?.map((owner) => owner.uid) ?? [],
    };
    key.deletions.push(deletion);
    if (uid !== undefined) this.#byUid.set(uid, deletion);
    return deletion;
  }

  #decoded(version: Version | undefined): Decoded {
    if (version === undefined || version.createRevision === 0) return { kind: "unknown", why: "no version is stored" };
    return this.#decode(version.key, version.value, version.modRevision);
  }

  *#walk(): Generator<[Place, Version, isLastOfKey: boolean]> {
    let held: [Place, Version] | undefined;
    for (const version of this.#versions) {
      const path = UTF8.decode(version.key).slice(this.#root.length);
      const isSameKey = held?.[0].path === path;
      if (held !== undefined) yield [...held, !isSameKey];
      held = [isSameKey ? held![0] : placeOf(path), version];
    }
    if (held !== undefined) yield [...held, true];
  }
}
