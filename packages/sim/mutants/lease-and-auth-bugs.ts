/** Mutants that inject known bugs into leases, locks, elections and authentication. */
import type { Edit, KnownBug } from "./mutant.ts";

const LESSOR = "lease/src/lessor.ts";
const LEADER_TASKS = "member/src/leader/leader-tasks.ts";
const LEADER_LEASE = "member/src/leader/leader-lease.ts";
const KEEP_ALIVE = "member/src/services/lease/keep-alive.ts";
const LEASE_SERVICE = "member/src/services/lease/lease.ts";
const LOCK_QUEUE = "member/src/services/locks/lock-queue.ts";
const APPLIER = "member/src/state-machine/applier.ts";
const PROPOSALS = "member/src/proposals/proposals.ts";
const EVENT_ROUTING = "member/src/event-routing.ts";
const AUTH_STORE = "auth/src/auth-store.ts";

const ROUND_BEFORE_RENEWAL = "member.state.lessor.exists(this.#id) && member.leaderLease.mayRenew()";
const ROUND_AGE = "Math.max(nowMs - startedMs, Math.abs(clock.wallMs() - startedWallMs))";
const DENIES_WITHOUT_ROUND: Edit = {
  file: KEEP_ALIVE,
  find: ROUND_BEFORE_RENEWAL,
  put: "member.leaderLease.mayRenew()",
};
const FORWARDS_LEADER_PROPOSALS: Edit = {
  file: LEADER_TASKS,
  find: "proposals.proposeOwn(op, bytes, handler, consensus.term);",
  put: "proposals.proposeOwn(op, bytes, handler);",
};

const EXPIRY: readonly KnownBug[] = [
  {
    id: "LE-01",
    fault: "A leader that was deposed while paused revokes leases by its own clock, through the new leader.",
    losesData: true,
    edits: [
      {
        file: LEADER_TASKS,
        find: "leaderLease.confirm((isLeader) => {",
        put: "((revoke) => revoke(true))((isLeader) => {",
      },
      FORWARDS_LEADER_PROPOSALS,
    ],
  },
  {
    id: "LE-05",
    fault: "A new leader resets every lease to its full TTL, although checkpoints are enabled.",
    losesData: false,
    edits: [
      {
        file: "lease/src/lease.ts",
        find: "return this.remainingTtlSeconds > 0 ? this.remainingTtlSeconds : this.ttlSeconds;",
        put: "return this.ttlSeconds;",
      },
    ],
  },
  {
    id: "LE-06",
    fault: "A former leader keeps checkpointing remaining TTLs as a follower.",
    losesData: true,
    edits: [
      { file: LESSOR, find: "    this.#checkpoints.clear();\n", put: "" },
      {
        file: LESSOR,
        find: "      lease.expiryMs = Number.POSITIVE_INFINITY;\n      lease.checkpoint = null;\n",
        put: "",
      },
      FORWARDS_LEADER_PROPOSALS,
    ],
  },
  {
    id: "LE-07",
    fault: "A lost revocation is never proposed again.",
    losesData: false,
    edits: [
      {
        file: LESSOR,
        find: "this.#expiries.schedule(lease, nowMs + this.#expiryRetryMs);",
        put: "this.#expiries.remove(lease);",
      },
    ],
  },
  {
    id: "LE-08",
    fault: "With authentication enabled, the leader's own revocations carry no user and are rejected.",
    losesData: false,
    edits: [{ file: PROPOSALS, find: "call === null ? MEMBER_ITSELF :", put: "call === null ? null :" }],
  },
  {
    id: "LE-09",
    fault: "A member loses the leases with negative IDs when it restarts.",
    losesData: true,
    edits: [
      {
        file: LESSOR,
        find: "const record = decodeLeaseRecord(key, value);",
        put: "const record = decodeLeaseRecord(key, value); if (record.id < 0n) return;",
      },
    ],
  },
  {
    id: "LE-10",
    fault: "A very large TTL overflows, and the lease expires immediately.",
    losesData: true,
    edits: [
      {
        file: LESSOR,
        find: "this.#expireAt(lease, nowMs + lease.ttlSeconds * 1000);",
        put: "this.#expireAt(lease, nowMs + ((lease.ttlSeconds * 1000) | 0));",
      },
    ],
  },
  {
    id: "LE-11",
    fault: "Lease expiry uses the wall clock.",
    losesData: true,
    edits: [
      {
        file: LESSOR,
        find: "this.#clock = options.clock;",
        put: "this.#clock = { monotonicMs: () => options.clock.wallMs() };",
      },
    ],
  },
  {
    id: "LE-12",
    fault: "Lease expiries are neither spread out nor rate limited.",
    losesData: false,
    edits: [
      { file: LESSOR, find: "const LEASE_COUNT_PER_EXPIRY = 500;", put: "const LEASE_COUNT_PER_EXPIRY = Infinity;" },
      { file: LESSOR, find: "if (this.#leases.size >= SPREAD_LEASE_COUNT_MIN) this.#spread();", put: "" },
    ],
  },
  {
    id: "LE-14",
    fault: "A put whose lease is revoked before the put is applied still attaches its key.",
    losesData: false,
    edits: [{ file: APPLIER, find: "if (put.lease !== 0n && !lessor.exists(put.lease)) {", put: "if (false) {" }],
  },
  {
    id: "LE-15",
    fault: "Followers schedule lease checkpoints, which only a leader processes.",
    losesData: false,
    edits: [
      {
        file: LESSOR,
        find: "if (this.#isPrimary) this.#scheduleCheckpoint(lease, this.#clock.monotonicMs());",
        put: "this.#scheduleCheckpoint(lease, this.#clock.monotonicMs());",
      },
    ],
  },
  {
    id: "SN-13",
    fault: "A member that has installed a snapshot cannot act as root, so its revocations are rejected.",
    losesData: false,
    edits: [
      { file: PROPOSALS, find: "  stateReplaced(): void {", put: "  stateReplaced(): void { this.isReplaced = true;" },
      {
        file: PROPOSALS,
        find: "call === null ? MEMBER_ITSELF :",
        put: "call === null ? (this.isReplaced ? null : MEMBER_ITSELF) :",
      },
      {
        file: EVENT_ROUTING,
        find: "this.#dropCredentials(null);",
        put: "this.#dropCredentials(null); member.options.tokens.loggedIn = () => {};",
      },
    ],
  },
];

const RENEWALS: readonly KnownBug[] = [
  {
    id: "LE-02",
    fault: "A leader renews leases without checking whether it was deposed while paused.",
    losesData: true,
    edits: [
      { file: LEADER_LEASE, find: "  mayRenew(): boolean {", put: "  mayRenew(): boolean { return this.#isLeader;" },
    ],
  },
  {
    id: "LE-03",
    fault: "A delayed renewal succeeds although its lease was revoked in the meantime.",
    losesData: true,
    edits: [
      {
        file: KEEP_ALIVE,
        find: "this.#awaiting = lessor;",
        put: "this.#awaiting = lessor; this.ttl = lessor.timeToLive(this.#id).grantedTtlSeconds;",
      },
      { file: KEEP_ALIVE, find: "this.#owner.renewed(0));", put: "this.#owner.renewed(this.ttl));" },
    ],
  },
  {
    id: "LE-04",
    fault: "A leader reports a lease as not found when its grant is committed but not yet applied.",
    losesData: false,
    edits: [
      DENIES_WITHOUT_ROUND,
      { file: KEEP_ALIVE, find: "if (this.#waitsForApplied) member", put: "if (false) member" },
      {
        file: KEEP_ALIVE,
        find: "if (member.state.lessor.exists(this.#id)) return this.#renew();",
        put: "return this.#renew();",
      },
    ],
  },
  {
    id: "LE-13",
    fault: "A follower fails a LeaseTimeToLive request when the member that it forwards to does not respond as leader.",
    losesData: false,
    edits: [
      {
        file: LEASE_SERVICE,
        find: 'isAnswer: ({ kind }) => kind === "found" || kind === "not found",',
        put: "isAnswer: () => true,",
      },
      {
        file: LEASE_SERVICE,
        find: 'if (outcome.kind !== "found") return respondWithTtl(-1, 0, []);',
        put: 'if (outcome.kind !== "found") return outcome.kind === "not found" ? respondWithTtl(-1, 0, []) : failWith(call, "LeaderChanged");',
      },
    ],
  },
  {
    id: "denied-by-old-leader",
    found: "6:15s",
    fault: "A leader that is unaware of being deposed reports that a lease granted by the new leader does not exist.",
    losesData: false,
    edits: [
      {
        file: KEEP_ALIVE,
        find: ROUND_BEFORE_RENEWAL,
        put: "member.state.lessor.exists(this.#id) ? member.leaderLease.mayRenew() : member.leaderLease.isTrustedLeader",
      },
      {
        file: LEASE_SERVICE,
        find: "else member.leaderLease.confirmWithQuorum(confirmed);",
        put: "else member.leaderLease.confirm(confirmed);",
      },
    ],
  },
  {
    id: "renewed-by-old-leader",
    fault:
      "A partitioned leader renews leases for as long as it ticks, and promises more time than the new leader allows.",
    losesData: true,
    edits: [{ file: LEADER_LEASE, find: ROUND_AGE, put: "0" }],
  },
  {
    id: "renewed-after-suspend",
    fault:
      "A leader whose monotonic clock stopped during a suspend treats the quorum confirmation from before the suspend as recent.",
    losesData: true,
    edits: [{ file: LEADER_LEASE, find: ROUND_AGE, put: "nowMs - startedMs" }],
  },
  {
    id: "checkpoint-under-way",
    fault:
      "A renewal does not clear a checkpoint that is proposed but not applied, so the next leader expires the lease early.",
    losesData: true,
    edits: [{ file: LESSOR, find: "lease.ownCheckpoint = ++this.#ownCheckpointCount;", put: "" }],
  },
  {
    id: "checkpoint-forgotten",
    fault:
      "A member forgets its checkpoints when it restarts, so a renewal leaves a checkpoint in effect on the other members.",
    losesData: true,
    found: "13:15s",
    edits: [{ file: LEADER_TASKS, find: "if (!persistsCheckpoints(membership.clusterVersion)) return;", put: "" }],
  },
];

const LOCKS: readonly KnownBug[] = [
  {
    id: "LO-01",
    fault: "A waiter acquires the lock although its lease expired while it was queued.",
    losesData: false,
    edits: [
      { file: LOCK_QUEUE, find: "if (own?.createRevision !== this.#position!.createRevision) {", put: "if (false) {" },
      { file: LOCK_QUEUE, find: "[before.key, own.key]", put: "[before.key]" },
    ],
  },
  {
    id: "LO-03",
    fault: "A waiter learns that its session has expired only when the holder releases the lock.",
    losesData: false,
    edits: [{ file: LOCK_QUEUE, find: "[before.key, own.key]", put: "[before.key]" }],
  },
  {
    id: "LO-04",
    fault: "A repeated resignation deletes a newer queue entry of the same session.",
    losesData: true,
    edits: [
      {
        file: "member/src/services/locks/election.ts",
        find: "{ compare: [isCreatedAt(key, rev)], success:",
        put: "{ success:",
      },
    ],
  },
  {
    id: "LO-05",
    fault: "A canceled call leaves its key in the queue.",
    losesData: false,
    edits: [{ file: LOCK_QUEUE, find: "if (this.#position === null || !this.#isOurs) {", put: "if (true) {" }],
  },
];

const USERS: readonly KnownBug[] = [
  {
    id: "AP-10",
    fault: "User changes are saved without the applied index, and are applied again after a restart.",
    losesData: true,
    edits: [
      {
        file: APPLIER,
        find: "    backend.applied(index, term);\n",
        put: "    backend.applied(index, term); if (this.#request.op >= RaftOp.AuthUserAdd && this.#request.op < 1300) backend.usersIndex = index;\n",
      },
      {
        file: "mvcc/src/backend/backend.ts",
        find: "CONSISTENT_INDEX, bigEndian64(index));",
        put: "CONSISTENT_INDEX, bigEndian64(index === this.usersIndex ? index - 1 : index));",
      },
    ],
  },
  {
    id: "AP-11",
    fault: "A member's cached permissions are not reloaded after a restart or a snapshot.",
    losesData: true,
    edits: [
      {
        file: AUTH_STORE,
        find: "      this.#usedBytes += bytesHeldBy(user);",
        put: "      user.merged = { generation: 0, roles: [], isAdmin: isAdministrator(user), ...allowedBy([]) };\n      this.#usedBytes += bytesHeldBy(user);",
      },
    ],
  },
  {
    id: "AU-01",
    fault: "A write is applied although users have changed since its caller was authorized.",
    losesData: false,
    edits: [
      {
        file: AUTH_STORE,
        find: 'if (caller.revision !== null && caller.revision < this.#revision) return "AuthOldRevision";',
        put: "",
      },
    ],
  },
  {
    id: "AU-02",
    fault: "A token is valid only on the member that issued it.",
    losesData: false,
    edits: [
      {
        file: EVENT_ROUTING,
        find: "loggedIn: (login) => member.options.tokens.loggedIn(login),",
        put: "loggedIn: () => {},",
      },
      {
        file: "member/src/services/auth/auth.ts",
        find: "tokens.issue(login,",
        put: "tokens.loggedIn(login); tokens.issue(login,",
      },
    ],
  },
  {
    id: "AU-02b",
    fault: "A token stays valid after its user is deleted or the password is changed.",
    losesData: false,
    edits: [{ file: EVENT_ROUTING, find: "tokens.dropUser(user);", put: "" }],
  },
];

const USER_LIMITS = "member/src/limits/user-limits.ts";

const LIMITS: readonly KnownBug[] = [
  {
    id: "limit-without-pending",
    fault: "Writes in flight do not count against a storage limit.",
    losesData: false,
    edits: [{ file: USER_LIMITS, find: " + allowance.pending + amount", put: " + amount" }],
  },
  {
    id: "limit-misses-deletes",
    fault: "A delete frees nothing of a role's storage.",
    losesData: false,
    edits: [{ file: "mvcc/src/store/write-txn.ts", find: " && rangeSizes.isEmpty && ", put: " && " }],
  },
  {
    id: "limit-forgets-leases",
    fault: "A member forgets who holds a lease when it restarts.",
    losesData: false,
    edits: [{ file: LESSOR, find: "if (record.user !== undefined)", put: "if (false)" }],
  },
  {
    id: "limit-serves-suspended",
    fault: "A suspended user's requests are served.",
    losesData: false,
    edits: [{ file: USER_LIMITS, find: "if (needsUser && ", put: "if (false && " }],
  },
];

export const LEASES: readonly KnownBug[] = [...EXPIRY, ...RENEWALS, ...LOCKS, ...USERS, ...LIMITS];
