/**
 * Tracks which machines have the CA key, so that a voter that left the cluster with it is reported until the CA is
 * rotated. It does not matter how the voter was removed, because only the member list is consulted.
 */
import { type KeyHolder, NO_ROTATION, type Rotation } from "./rotation.ts";

/** The maximum number of recorded holders of one CA's key. */
const HOLDERS_MAX = 1000;

/** A current member. `key` is the fingerprint of its public key, or empty if that is unknown. */
export interface KeyedMember {
  readonly id: string;
  readonly name: string;
  readonly key: string;
}

/** Returns the state that records `voters` as holders of the key of the CA `ca`. */
export function withHolders(state: Rotation | null, ca: string, voters: readonly KeyedMember[]): Rotation {
  const known = state?.keyHolders[ca] ?? {};
  const hasRoom = Object.keys(known).length < HOLDERS_MAX;
  const recorded = voters.filter(({ id }) => hasRoom || id in known);
  return holdersState(
    ca,
    recorded.map(({ id, name, key }) => [id, { name, key, hasDeleted: false }]),
  );
}

/** Returns the state that records that the machine with the public key `key` has deleted the key of the CA `ca`. */
export function withDeletion(state: Rotation | null, ca: string, key: string): Rotation {
  const same = Object.entries(state?.keyHolders[ca] ?? {}).filter(([, holder]) => holder.key === key);
  return holdersState(
    ca,
    same.map(([id, holder]) => [id, { ...holder, hasDeleted: true }]),
  );
}

function holdersState(ca: string, holders: readonly (readonly [string, KeyHolder])[]): Rotation {
  return holders.length === 0 ? NO_ROTATION : { ...NO_ROTATION, keyHolders: { [ca]: Object.fromEntries(holders) } };
}

/**
 * Returns the removed voters that may still have the key of the CA `ca`. A machine that is a member again under another
 * ID, as after a repair or a rescue, is recognized by its public key.
 */
export function removedHolders(
  state: Rotation | null,
  ca: string,
  members: readonly KeyedMember[],
  isRemoved: (id: string) => boolean,
): KeyedMember[] {
  const holders = state?.keyHolders[ca] ?? {};
  const present = members.flatMap(({ id, key }) => [key, holders[id]?.key ?? ""]).filter((key) => key !== "");
  const removed = Object.entries(holders)
    .filter(([id, { key, hasDeleted }]) => isRemoved(id) && !hasDeleted && !present.includes(key))
    .map(([id, { name, key }]) => ({ id, name, key }));
  return [...new Map(removed.map((each) => [each.key || each.id, each])).values()];
}

/** True if `key` is the public key of a removed holder of the key of the CA `ca`, and of no current member. */
export function hasLeft(
  state: Rotation | null,
  ca: string,
  key: string,
  members: readonly KeyedMember[],
  isRemoved: (id: string) => boolean,
): boolean {
  const ids = Object.entries(state?.keyHolders[ca] ?? {}).flatMap(([id, holder]) => (holder.key === key ? id : []));
  return ids.length > 0 && ids.every(isRemoved) && !members.some((each) => each.key === key);
}
