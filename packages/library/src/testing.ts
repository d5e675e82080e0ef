/**
 * The exports of "quorate/testing": a cluster of real members for tests.
 *
 *   the test's process            the supervisor                 a process for each member
 *     TestCluster ───channel───▶ starts, pauses, kills ────────▶ quorate serve  ◀─── clients
 *                                 proxies peer traffic
 *
 * The supervisor (packages/local-cluster/src/test-cluster-supervisor.ts) cleans up when the channel closes, however the
 * test's process exits. It is a separate process, so the cluster keeps working while a test blocks, for example on a
 * child process.
 */

import { randomUUID } from "node:crypto";
import { resolve } from "node:path";
import { type AccessSpec, type MemberAddress, SupervisorClient } from "@quorate/local-cluster/supervisor-client";
import { NOT_ON_WINDOWS, outdatedNodeReason } from "@quorate/platform";

const MEMBERS_DEFAULT = 3;
const MEMBERS_MAX = 7;
const OBSERVERS_MAX = 16;
const START_LIMIT_MS = 60_000;
/** Logins are fast, and observers replicate without root's password, over sockets in the cluster's private directory. */
const ACCESS_FLAGS: readonly string[] = ["--bcrypt-cost=4", "--trust-peer-network"];

/** The options of {@link TestCluster.start}. */
export interface TestClusterOptions {
  /** The number of voting members, from 1 to 7. Default: 3. */
  readonly members?: number;
  /** The number of observers, from 0 to 16. Default: 0. */
  readonly observers?: number;
  /**
   * Flags of `quorate serve` for every member, such as `["--max-txn-ops=1000"]`. Flags for names, addresses,
   * directories and the initial cluster are not allowed.
   */
  readonly flags?: readonly string[];
  /** The startup timeout, in milliseconds. Default: 60,000. */
  readonly startLimitMs?: number;
  /**
   * An access file, as for `quorate access apply`: its path, or its parsed contents, such as
   * `{ roles: { pay: { write: ["pay/"] } }, users: { shop: ["pay"] } }`. The cluster gets these users, roles and limits,
   * and the user root, and has authentication enabled: see {@link TestCluster.credentials}. Default: no authentication.
   */
  readonly access?: string | object;
}

/** What a client needs to log in. These are also options of `connect()`. */
export interface TestCredentials {
  readonly user: string;
  readonly password: string;
}

/**
 * A cluster of real members for tests, with fault injection.
 *
 * ```js
 * const cluster = await TestCluster.start({ members: 3 });
 * try {
 *   const leader = await cluster.leader();
 *   await leader.kill();
 * } finally {
 *   await cluster.close();
 * }
 * ```
 */
export class TestCluster implements AsyncDisposable {
  /** The voting members. */
  readonly members: readonly TestMember[];
  /**
   * The observers, named `"o1"`, `"o2"` and so on. They can be paused, killed and partitioned like members, and are not
   * in {@link endpoints}.
   */
  readonly observers: readonly TestMember[];
  readonly #supervisor: SupervisorClient;
  readonly #logins: readonly TestCredentials[];

  private constructor(
    supervisor: SupervisorClient,
    started: readonly MemberAddress[],
    memberCount: number,
    logins: readonly TestCredentials[],
  ) {
    this.#supervisor = supervisor;
    this.#logins = logins;
    const all = started.map((member) => remoteMember(supervisor, member));
    this.members = all.slice(0, memberCount);
    this.observers = all.slice(memberCount);
  }

  /**
   * Starts a cluster on free ports of 127.0.0.1, in a temporary directory. Resolves when every member serves clients.
   * On failure, cleans up and rejects with an Error that includes the members' last log lines, or what is wrong
   * with the access file.
   */
  static async start(options: TestClusterOptions = {}): Promise<TestCluster> {
    rejectUnknownOptions(options);
    const {
      members: memberCount = MEMBERS_DEFAULT,
      observers: observerCount = 0,
      flags = [],
      startLimitMs = START_LIMIT_MS,
    } = options;
    if (!Number.isInteger(memberCount) || memberCount < 1 || memberCount > MEMBERS_MAX) {
      throw new RangeError(`a test cluster has from 1 to ${MEMBERS_MAX} members, not ${memberCount}`);
    }
    if (!Number.isInteger(observerCount) || observerCount < 0 || observerCount > OBSERVERS_MAX) {
      throw new RangeError(`a test cluster has from 0 to ${OBSERVERS_MAX} observers, not ${observerCount}`);
    }
    if (!Array.isArray(flags) || flags.some((flag) => typeof flag !== "string")) {
      throw new TypeError('flags are a list of strings, such as ["--max-txn-ops=1000"]');
    }
    const access = options.access === undefined ? null : parseAccessOption(options.access);
    if (process.platform === "win32") throw new Error(NOT_ON_WINDOWS);
    const outdated = outdatedNodeReason(process.versions.node);
    if (outdated !== null) throw new Error(outdated);

    const supervisor = new SupervisorClient();
    try {
      const allFlags = access === null ? flags : [...ACCESS_FLAGS, ...flags];
      const started = await supervisor.request("start", { memberCount, observerCount, flags: allFlags, startLimitMs });
      if (access === null) return new TestCluster(supervisor, started, memberCount, []);

      const users = await supervisor.request("setUpAccess", access);
      const logins = users.map((user) => ({ user, password: access.password }));
      return new TestCluster(supervisor, started, memberCount, logins);
    } catch (error) {
      await supervisor.close();
      throw error;
    }
  }

  /** The members' client URLs, such as `["http://127.0.0.1:12001", …]`, for a client's list of hosts. */
  get endpoints(): string[] {
    return this.members.map(({ clientUrl }) => clientUrl);
  }

  /**
   * Returns the name and password of root, or of a user of the option `access`. Throws RangeError for any other name.
   *
   * ```js
   * const store = connect(cluster.endpoints, cluster.credentials("shop"));
   * ```
   */
  credentials(user: string): TestCredentials {
    const found = this.#logins.find((each) => each.user === user);
    if (found !== undefined) return { ...found };

    const names = this.#logins.map((each) => each.user).join(", ");
    const known = names === "" ? "it was started without the option access" : `it has ${names}`;
    throw new RangeError(`the test cluster has no user ${JSON.stringify(user)}: ${known}`);
  }

  /**
   * Returns the leader that a quorum follows, waiting for an election if necessary. Rejects if too few members are
   * running or connected for a quorum.
   */
  async leader(): Promise<TestMember> {
    const name = await this.#supervisor.request("leader");
    return this.members.find((member) => member.name === name)!;
  }

  /**
   * Partitions the network: members reach only those in the same group, and unlisted members form one more group.
   * `partition([a])` isolates `a`, and `partition([a, b], [b, c])` separates only `a` from `c`. Clients still reach
   * every member. Replaces any earlier partition. Rejects if a group is not a list of this cluster's members.
   */
  async partition(...groups: readonly (readonly TestMember[])[]): Promise<void> {
    const all = [...this.members, ...this.observers];
    if (!groups.every((group) => Array.isArray(group) && group.every((member) => all.includes(member)))) {
      throw new TypeError("partition takes lists of this cluster's members, such as partition([cluster.members[0]])");
    }
    const names = groups.map((group) => group.map(({ name }) => name));
    await this.#supervisor.request("partition", names);
  }

  /**
   * Removes the partition. Resolves when the running members follow one leader, or immediately if they are too few for
   * a quorum.
   */
  async heal(): Promise<void> {
    await this.#supervisor.request("heal");
  }

  /** Kills all members and deletes their data. Resolves when no process or file is left. */
  close(): Promise<void> {
    return this.#supervisor.close();
  }

  /** Calls {@link close}, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/**
 * Throws if `options` has an unknown field. This catches misspelled options in JavaScript, where no compiler checks
 * them.
 */
function rejectUnknownOptions(options: TestClusterOptions): void {
  const known: readonly string[] = [
    "members",
    "flags",
    "startLimitMs",
    "observers",
    "access",
  ] satisfies (keyof typeof options)[];
  if (typeof options !== "object" || options === null) {
    throw new TypeError("TestCluster.start takes an object with options, such as { members: 3 }");
  }
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown === undefined) return;
  throw new TypeError(`there is no option ${unknown}; a test cluster has ${known.join(", ")}`);
}

function parseAccessOption(access: NonNullable<TestClusterOptions["access"]>): AccessSpec {
  const password = randomUUID();
  if (typeof access === "string") return { path: resolve(access), json: null, password };
  if (typeof access !== "object" || access === null || access instanceof URL) {
    throw new TypeError("access is the path of an access file, or an object with roles and users");
  }
  return { path: null, json: JSON.stringify(access, refuseLossyValue, 2), password };
}

/** JSON would turn a Map or a Set into `{}`, and the test would run without its rules. */
function refuseLossyValue(name: string, value: unknown): unknown {
  const isLossy = typeof value === "object" && value !== null && !Array.isArray(value) && Symbol.iterator in value;
  if (isLossy) throw new TypeError(`${name || "access"} must be a plain object, a list, text or a number`);
  return value;
}

/** A member of a {@link TestCluster}, which runs in its own process. */
export interface TestMember {
  /** The member's name: `"m1"`, `"m2"` and so on. */
  readonly name: string;
  /** The member's client URL, such as `"http://127.0.0.1:12001"`. It stays the same across restarts. */
  readonly clientUrl: string;
  /**
   * Freezes the process (SIGSTOP). Its connections stay open, and calls hang until they time out or {@link resume} is
   * called. Rejects if the member is not running.
   */
  pause(): Promise<void>;
  /** Resumes a paused member. Resolves under the same conditions as {@link restart}. */
  resume(): Promise<void>;
  /** Kills the process (SIGKILL), like a crash. Connections are reset; acknowledged writes are kept. */
  kill(): Promise<void>;
  /**
   * Stops the process gracefully (SIGTERM): a leader transfers leadership, and in-flight calls get a second to finish.
   */
  stop(): Promise<void>;
  /**
   * Restarts the member with the same address and data, killing it first if it is running. Resolves when the running
   * members follow one leader and serve clients, or immediately if they are too few for a quorum.
   */
  restart(): Promise<void>;
  /** Returns the last 64 KiB of the member's log output, across restarts. */
  log(): Promise<string>;
}

function remoteMember(supervisor: SupervisorClient, { name, clientUrl }: MemberAddress): TestMember {
  const methods: Omit<TestMember, keyof MemberAddress> = {
    pause: () => supervisor.request("pause", name),
    resume: () => supervisor.request("resume", name),
    kill: () => supervisor.request("kill", name),
    stop: () => supervisor.request("stop", name),
    restart: () => supervisor.request("restart", name),
    log: () => supervisor.request("log", name),
  };
  // The methods are inherited, because an object with functions of its own cannot be passed to a worker thread.
  return Object.assign(Object.create(methods), { name, clientUrl });
}
