/**
 * Holds each user to the limits of its roles (decision 0024). It is asked at the same places as the account of memory and
 * the quota, just before them, so that a team reaches its own limit before the cluster's:
 *
 *     every call with one request   auth-interceptor.ts   admitsRequest        requests
 *     put, txn                      kv.ts                 claimPut, claimTxn   requests, storage
 *     lease grant                   lease.ts              claimLease           requests, leases
 *     watch                         watch.ts              refuseWatch          watches
 *
 * What a user holds is read from the state: the store's range sizes, and the holders of leases and watchers. A write's claim
 * is pending with its proposal, so a member never admits more than the limit leaves. Other members may admit the same
 * remainder at the same time.
 *
 * Guarantees (user-limits.test.ts):
 * - a refused request has no effect, and applying an entry never depends on a limit;
 * - administrators, and the member's own calls and proposals, are never refused;
 * - only a write that its user may make is held against a role's storage, so no team can use up another's limit.
 *
 * Without authentication each check is one comparison. With it, each looks up the user's account.
 */
import { ERRORS, type PutView } from "@quorate/api";
import type { Holding } from "@quorate/api/messages";
import { Access } from "@quorate/auth";
import { type PutSize, type TxnInput, walkOps } from "@quorate/mvcc";
import type { ServerCall } from "@quorate/rpc";
import { userOf } from "../interceptors/caller-identity.ts";
import type { MemberOptions } from "../member-options.ts";
import { type Claim, NO_CLAIMS } from "../proposals/pending-proposals.ts";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { listHoldings } from "./holdings.ts";
import { LateRefusals, type Refusal } from "./late-refusals.ts";
import { type LimitedRole, RoleStorage } from "./role-storage.ts";
import { UserAccount } from "./user-account.ts";

type LimitedState = Pick<StateMachine, "auth" | "hub" | "lessor" | "store">;
/** A txn that also deletes is "moving". */
type WriteKind = "adding" | "moving";
type LimitedCall = Pick<ServerCall, "isCleanup" | "state">;

/** The accounts of users that do not exist are dropped when there are more accounts than this. */
const ACCOUNTS_BEFORE_PRUNING = 1024;

export class UserLimits {
  readonly #state: LimitedState;
  readonly #clock: MemberOptions["clock"];
  readonly #storage: RoleStorage;
  readonly #refusals: LateRefusals;
  readonly #accounts = new Map<string, UserAccount>();
  #pruningSize = ACCOUNTS_BEFORE_PRUNING;

  constructor(state: LimitedState, options: Pick<MemberOptions, "clock" | "timers">, flush: () => void) {
    this.#state = state;
    this.#clock = options.clock;
    this.#storage = new RoleStorage(state, options.timers);
    this.#refusals = new LateRefusals(options, flush);
  }

  /** True if the call's user is suspended, or does not exist. */
  isBarred(call: LimitedCall): boolean {
    return this.#accountOf(call)?.terms.standing === "barred";
  }

  /**
   * True if the call's user may make another request. Otherwise fails the call. With `needsUser`, a barred user is denied.
   * Hot path.
   */
  admitsRequest(call: ServerCall, needsUser: boolean): boolean {
    const account = this.#accountOf(call);
    if (account === null) return true;
    if (needsUser && account.terms.standing === "barred") {
      this.#refuse(call, account, ERRORS.PermissionDenied);
      return false;
    }
    if (account.bucket === null) return true;

    const nowMs = this.#clock.monotonicMs();
    const isAdmitted = account.bucket.take(nowMs);
    if (isAdmitted) account.admitted.add(nowMs);
    else this.#refuse(call, account, account.requests.refuse(nowMs));
    return isAdmitted;
  }

  /** Returns what a put claims, which the caller must charge to its proposal; or fails the call and returns null. Hot path. */
  claimPut(call: ServerCall, put: PutView): readonly Claim[] | null {
    const account = this.#accountOf(call);
    if (account === null) return NO_CLAIMS;
    if (!this.#admitsAddition(call, account)) return null;
    if (!this.#hasStorageLimits()) return NO_CLAIMS;

    const { buffer, keyStart, keyEnd, lease } = put;
    const valueBytes = put.valueEnd - put.valueStart;
    return this.#claimStorage(call, account, [{ buffer, keyStart, keyEnd, valueBytes, lease }], "adding");
  }

  /** Like {@link claimPut}, for a txn that has puts. Those of both branches count. */
  claimTxn(call: ServerCall, txn: TxnInput): readonly Claim[] | null {
    const account = this.#accountOf(call);
    if (account === null) return NO_CLAIMS;
    if (!this.#admitsAddition(call, account)) return null;
    if (!this.#hasStorageLimits()) return NO_CLAIMS;

    const puts: PutSize[] = [];
    let kind: WriteKind = "adding";
    walkOps(txn, {
      put: ({ key, value, lease }) => {
        puts.push({ buffer: key, keyStart: 0, keyEnd: key.length, valueBytes: value.length, lease });
        return true;
      },
      deleteRange: () => {
        kind = "moving";
        return true;
      },
    });
    return this.#claimStorage(call, account, puts, kind);
  }

  /** Like {@link claimPut}, for the grant of a lease. */
  claimLease(call: ServerCall): readonly Claim[] | null {
    const account = this.#accountOf(call);
    if (account === null) return NO_CLAIMS;
    if (!this.#admitsAddition(call, account)) return null;

    const { leases, holder } = account;
    if (this.#state.lessor.holders.countOf(holder) + leases.pending < leases.max) return [{ of: leases, amount: 1 }];

    this.#refuse(call, account, leases.refuse(this.#clock.monotonicMs()));
    return null;
  }

  /**
   * False if the call's user may write no key, and the lease is another's. By etcd's rule alone, such a user could revoke
   * any lease that has no keys yet.
   */
  mayRevoke(call: ServerCall, id: bigint): boolean {
    const account = this.#accountOf(call);
    if (account === null || account.terms.mayWrite) return true;

    const holder = this.#state.lessor.holderOf(id);
    return holder === null || holder === account.holder;
  }

  /**
   * Returns the reason for which the call's user may not have another watcher, or null. Creating one does not count as a
   * request, because a client that has lost its member creates all of its watchers at once.
   */
  refuseWatch(call: ServerCall): string | null {
    const account = this.#accountOf(call);
    if (account === null || this.#state.hub.holders.countOf(account.holder) < account.watches.max) return null;
    return account.watches.refuse(this.#clock.monotonicMs()).message;
  }

  /** Returns who holds what, as HoldingsResponse describes it. With `user`, only what that user and its roles hold. */
  holdings(user: string | null = null): Holding[] {
    const { auth } = this.#state;
    this.#storage.follow();
    const users = auth.isEnabled ? this.#accounts.keys() : [];
    const accountOf = (name: string): UserAccount => this.#updated(this.#accounts.get(name) ?? new UserAccount(name));
    const sources = { state: this.#state, storage: this.#storage, users, accountOf };
    return listHoldings(sources, user, this.#clock.monotonicMs());
  }

  /** Starts to count the storage of new limits. Call after each turn, so that no write has to be the first to ask. */
  turnEnded(): void {
    this.#storage.follow();
  }

  stop(): void {
    this.#storage.stop();
    this.#refusals.stop();
  }

  /** Returns null for a call to which no limit applies. Hot path. */
  #accountOf(call: LimitedCall): UserAccount | null {
    const user = this.#state.auth.isEnabled && call.isCleanup !== true ? userOf(call) : null;
    if (user === null) return null;

    const account = this.#updated(this.#accounts.get(user) ?? this.#open(user));
    return account.terms.standing === "administrator" ? null : account;
  }

  #updated(account: UserAccount): UserAccount {
    const { auth } = this.#state;
    if (account.isOutdated(auth)) account.update(auth, this.#clock.monotonicMs());
    return account;
  }

  #open(user: string): UserAccount {
    if (this.#accounts.size >= this.#pruningSize) {
      for (const name of this.#accounts.keys())
        if (this.#state.auth.rolesOf(name) === null) this.#accounts.delete(name);
      this.#pruningSize = Math.max(ACCOUNTS_BEFORE_PRUNING, 2 * this.#accounts.size);
    }

    const account = new UserAccount(user);
    this.#accounts.set(user, account);
    return account;
  }

  /** A request that adds to the store may not use the overdraft of the user's requests. */
  #admitsAddition(call: ServerCall, account: UserAccount): boolean {
    if (account.bucket?.isOverdrawn !== true) return true;

    const nowMs = this.#clock.monotonicMs();
    account.bucket.giveBack();
    account.admitted.add(nowMs, -1);
    this.#refuse(call, account, account.requests.refuse(nowMs));
    return false;
  }

  #hasStorageLimits(): boolean {
    this.#storage.follow();
    return this.#storage.roles.size > 0;
  }

  #claimStorage(call: ServerCall, account: UserAccount, puts: readonly PutSize[], kind: WriteKind): Claim[] | null {
    const { auth, store } = this.#state;
    const caller = { user: account.name, revision: null };
    const growth = new Map<LimitedRole, number>();
    for (const put of puts) {
      const { buffer, keyStart, keyEnd } = put;
      const roles = this.#storage.rolesCovering(buffer, keyStart, keyEnd);
      if (roles.length === 0 || auth.authorize(caller, Access.Write, buffer, keyStart, keyEnd, 0, 0) !== null) continue;

      const bytes = store.rangeSizes.growthOf(put);
      if (bytes > 0) for (const role of roles) growth.set(role, (growth.get(role) ?? 0) + bytes);
    }

    const claims: Claim[] = [];
    for (const [role, amount] of growth) {
      const { allowance } = role;
      const maxBytes = kind === "moving" ? this.#storage.movingBytesMax(role) : allowance.max;
      if (this.#storage.usedBytes(role) + allowance.pending + amount > maxBytes) {
        this.#refuse(call, account, allowance.refuse(this.#clock.monotonicMs()));
        return null;
      }
      claims.push({ of: allowance, amount });
    }
    return claims;
  }

  #refuse(call: ServerCall, account: UserAccount, refusal: Refusal): void {
    const nowMs = this.#clock.monotonicMs();
    account.refused.add(nowMs);
    this.#refusals.refuse(call, refusal, account.refused.perSecond(nowMs));
  }
}
