/**
 * Reads a snapshot file. Compares the contents of a snapshot or of a member with the simulator's reference history of
 * all keys.
 */
import { KeyValue } from "@quorate/api/messages";
import { AppliedState } from "@quorate/member";
import { BboltStorage, type Storage, type Store } from "@quorate/mvcc";
import { silentLog } from "@quorate/platform";
import { ALL_KEYS, eventOf } from "../oracles/equal-state.ts";
import {
  describeEvents,
  describeKey,
  FIRST_REVISION,
  isSameEvent,
  isSameKey,
  isSameList,
  type KeyEvent,
  type KeyState,
  keyStateOf,
  type Ledger,
  textOf,
} from "../oracles/revision-ledger.ts";

/**
 * The options for opening a snapshot. Leases never expire here, so the values hardly matter. The heartbeat is short so
 * that the minimum lease TTL is low, and no lease's TTL is raised to that minimum.
 */
const OPTIONS = {
  clusterId: 0n,
  clock: { monotonicMs: () => 0, wallMs: () => 0 },
  heartbeatMs: 1,
  electionTicks: 10,
  leaseCheckpointMs: null,
  log: silentLog,
};

/** Opens a snapshot. Throws if the bytes are not a bbolt database. */
export function openSnapshot(bytes: Buffer): AppliedState {
  const storage = new BboltStorage("the snapshot", {
    sizeBytes: () => bytes.length,
    read: (into, length, position) => bytes.copy(into, 0, position, position + length),
  });
  return AppliedState.open(storage, OPTIONS);
}

export function keysOf(store: Store, revision: number = store.revision): KeyState[] {
  const { records } = store.range({ ...ALL_KEYS, revision });
  return Array.from({ length: records.length }, (_each, at) => {
    const bytes = records.toBytes(at);
    return keyStateOf(KeyValue.decode(bytes, 0, bytes.length));
  });
}

/** Returns the rows of the lease, auth, user and role tables as one string, for comparison. */
export function leasesAndUsersOf(storage: Storage): string {
  const rows: string[] = [];
  for (const table of ["lease", "auth", "authUsers", "authRoles"] as const) {
    storage.scan(table, (key, value) => rows.push(`${table} ${textOf(key)} ${textOf(value)}`));
  }
  return JSON.stringify(rows.sort());
}

/** Describes the difference between two lists of keys, or returns null if they are equal. */
export function differenceOfKeys(found: readonly KeyState[], expected: readonly KeyState[]): string | null {
  if (isSameList(found, expected, isSameKey)) return null;
  const without = (keys: readonly KeyState[], others: readonly KeyState[]): string =>
    String(keys.filter((key) => !others.some((other) => isSameKey(key, other))).map(describeKey));
  return `has [${without(found, expected)}], expected [${without(expected, found)}]`;
}

/**
 * Describes how the store differs from the simulator's reference history (`ledger`), in its keys at `revision` or in
 * its history up to that revision. Returns null if they match.
 */
export function differenceFromLedger(store: Store, ledger: Ledger, revision: number): string | null {
  const keys = differenceOfKeys(keysOf(store, revision), ledger.keysAt(revision));
  if (keys !== null) return `at revision ${revision} it ${keys}`;
  const first = Math.max(FIRST_REVISION, store.compactRevision) + 1;
  const history = new Map<number, KeyEvent[]>();
  store.changesFrom(first, {
    visit: (main, _sub, isTombstone, bytes, start, end) => {
      history.set(main, [...(history.get(main) ?? []), eventOf(isTombstone, bytes, start, end)]);
      return true;
    },
  });
  for (const { revision: each, events } of ledger.changes()) {
    const found = history.get(each) ?? [];
    if (each < first || each > revision || isSameList(found, events, isSameEvent)) continue;
    return `it has ${describeEvents(found)} as revision ${each}, expected ${describeEvents(events)}`;
  }
  return null;
}
