/**
 * Knows how many bytes lie under the writable keys of each role that has a storage limit. The roles' ranges may overlap,
 * so they are cut into segments that do not, and the store keeps the size of each segment:
 *
 *     role a     ├────────────┤
 *     role b           ├──────────┤     ├───┤
 *     segments   ├─ a ─┼─ a b ┼ b ┤     ├ b ┤
 */
import type { AuthStore, Role } from "@quorate/auth";
import type { KeyInterval, RangeSizes } from "@quorate/mvcc";
import { SlicedTask, type Timers } from "@quorate/platform";
import { firstNotBefore } from "@quorate/platform/binary-search";
import { Allowance } from "./allowance.ts";

/** Counting this many keys takes about a millisecond. */
const KEYS_PER_TURN = 20_000;

interface StorageState {
  readonly auth: AuthStore;
  readonly store: { readonly rangeSizes: RangeSizes };
}

export interface LimitedRole {
  readonly role: Role;
  readonly allowance: Allowance;
  /** The positions of its segments. */
  readonly segments: number[];
  /** The fewest bytes that it was seen to use since it last changed; Infinity until its keys are counted. */
  leastBytes: number;
}

/** The share of its limit that a role may use for a txn that also deletes. */
const MOVING_SHARE = 1.1;

const NO_ROLES: readonly LimitedRole[] = [];

export class RoleStorage {
  readonly #state: StorageState;
  readonly #counting: SlicedTask;
  #roles = new Map<string, LimitedRole>();
  #rolesBySegment: readonly (readonly LimitedRole[])[] = [];
  /** The store's sizes, and the auth revision, at the last {@link follow}. */
  #sizes: RangeSizes | null = null;
  #authRevision = 0;

  constructor(state: StorageState, timers: Timers) {
    this.#state = state;
    this.#counting = new SlicedTask(timers, () => this.#countSome());
  }

  /** The roles with a storage limit, as of the last {@link follow}. */
  get roles(): ReadonlyMap<string, LimitedRole> {
    return this.#roles;
  }

  /** Catches up with changed roles, and with a store that a snapshot has replaced. Hot path. */
  follow(): void {
    const { auth, store } = this.#state;
    const isSameStore = store.rangeSizes === this.#sizes;
    if (isSameStore && auth.revision === this.#authRevision) return;

    this.#sizes = store.rangeSizes;
    this.#authRevision = auth.revision;
    const wanted = auth.storageLimitedRoles;
    const isKnown = (role: Role): boolean => this.#roles.get(role.name)?.role === role;
    if (isSameStore && wanted.size === this.#roles.size && wanted.values().every(isKnown)) return;

    this.#track([...wanted.values()], store.rangeSizes);
  }

  /** Returns the roles whose limit covers the key buffer[start, end). Hot path. */
  rolesCovering(buffer: Uint8Array, start: number, end: number): readonly LimitedRole[] {
    const position = this.#sizes!.find(buffer, start, end);
    return position < 0 ? NO_ROLES : this.#rolesBySegment[position]!;
  }

  usedBytes({ segments }: LimitedRole): number {
    let bytes = 0;
    for (const position of segments) bytes += this.#sizes!.bytesAt(position);
    return bytes;
  }

  /**
   * Returns the bytes up to which a txn that also deletes may fill a role. Taking a job from a queue moves it to another
   * key, and a team that is full of jobs must be able to work them off. So must one that was over its limit from the start.
   */
  movingBytesMax(role: LimitedRole): number {
    if (this.#counting.isDue) return MOVING_SHARE * role.allowance.max;

    role.leastBytes = Math.min(role.leastBytes, this.usedBytes(role));
    return MOVING_SHARE * Math.max(role.allowance.max, role.leastBytes);
  }

  stop(): void {
    this.#counting.stop();
  }

  #track(roles: readonly Role[], sizes: RangeSizes): void {
    const limited = roles.map((role): LimitedRole => {
      const old = this.#roles.get(role.name);
      const allowance = old?.allowance ?? new Allowance("storage", "role", role.name);
      allowance.setMax(role.settings.limits.storage);
      return {
        role,
        allowance,
        segments: [],
        leastBytes: old?.role === role ? old.leastBytes : Number.POSITIVE_INFINITY,
      };
    });
    const segments = cutIntoSegments(limited);
    for (const [position, segment] of segments.entries()) {
      for (const each of segment.roles) each.segments.push(position);
    }
    this.#roles = new Map(limited.map((each) => [each.role.name, each]));
    this.#rolesBySegment = segments.map((segment) => segment.roles);

    sizes.track(segments);
    if (this.#countSome()) this.#counting.begin();
  }

  /** Returns true if keys remain to be counted. */
  #countSome(): boolean {
    if (this.#sizes !== this.#state.store.rangeSizes) return false;
    if (this.#sizes.step(KEYS_PER_TURN)) return true;

    for (const role of this.#roles.values()) role.leastBytes = Math.min(role.leastBytes, this.usedBytes(role));
    return false;
  }
}

interface Segment extends KeyInterval {
  readonly roles: LimitedRole[];
}

/** Returns the ascending segments that at least one of the roles may write. */
function cutIntoSegments(roles: readonly LimitedRole[]): Segment[] {
  const bounds = roles
    .flatMap(({ role }) => role.allowed.write.merged)
    .flatMap(({ begin, end }) => (end === null ? [begin] : [begin, end]))
    .sort(Buffer.compare)
    .filter((bound, i, all) => i === 0 || Buffer.compare(bound, all[i - 1]!) !== 0);
  const segments = bounds.map((begin, i): Segment => ({ begin, end: bounds[i + 1] ?? null, roles: [] }));

  const positionOf = (key: Uint8Array): number => firstNotBefore(bounds, (bound) => Buffer.compare(bound, key) < 0);
  for (const limited of roles) {
    for (const { begin, end } of limited.role.allowed.write.merged) {
      const covered = segments.slice(positionOf(begin), end === null ? undefined : positionOf(end));
      for (const segment of covered) segment.roles.push(limited);
    }
  }
  return segments.filter((segment) => segment.roles.length > 0);
}
