/**
 * What `import … from "quorate/testing"` gives: a cluster of real members for tests.
 *
 *   the test's process            the keeper                     a process for each member
 *     TestCluster ───channel───▶ starts, pauses, kills ────────▶ quorate serve  ◀─── clients
 *                                 carries what members say to each other
 *
 * The keeper (packages/local-cluster/src/test-cluster-supervisor.ts) sees the channel end when the test's process ends, however that happens, and removes everything.
 * It goes on while the test is busy: a test may wait for a program that talks to the cluster and do nothing else.
 */

import { type MemberAddress, SupervisorClient } from "@quorate/local-cluster/supervisor-client";
import { NOT_ON_WINDOWS } from "@quorate/platform";

const MEMBERS_DEFAULT = 3;
const MEMBERS_MAX = 7;
const OBSERVERS_MAX = 16;
const START_LIMIT_MS = 60_000;

export interface TestClusterOptions {
  /** How many members, from 1 to 7. Default: 3. */
  readonly members?: number;
  /** How many observers, which serve clients and never vote, from 0 to 16. Default: 0. */
  readonly observers?: number;
  /**
   * Flags of `quorate serve` for every member, such as `["--max-txn-ops=1000"]`. Not those for names, addresses, folders and the
   * initial cluster.
   */
  readonly flags?: readonly string[];
  /** How long the cluster may take to be ready, in milliseconds. Default: 60,000. */
  readonly startLimitMs?: number;
}

/**
 * A running cluster.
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
  readonly members: readonly TestMember[];
  /** `"o1"`, `"o2"` and so on. They can be paused, killed and cut off as members can, and are not among {@link endpoints}. */
  readonly observers: readonly TestMember[];
  readonly #supervisor: SupervisorClient;

  private constructor(supervisor: SupervisorClient, started: readonly MemberAddress[], memberCount: number) {
    this.#supervisor = supervisor;
    const all = started.map((member) => new RemoteMember(supervisor, member));
    this.members = all.slice(0, memberCount);
    this.observers = all.slice(memberCount);
  }

  /**
   * Starts a cluster on free ports of 127.0.0.1 and in a temporary folder. Resolves when every member serves clients. Rejects
   * with an Error that says what is wrong and how the members' logs end; nothing is left then.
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
    if (process.platform === "win32") throw new Error(NOT_ON_WINDOWS);
    const supervisor = new SupervisorClient();
    try {
      const started = await supervisor.request({
        kind: "start",
        plan: { memberCount, observerCount, flags, startLimitMs },
      });
      return new TestCluster(supervisor, started as readonly MemberAddress[], memberCount);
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
   * The member that leads: the one that a majority follows. Waits until there is one, for example after the last one was
   * killed. Rejects if too few members run, or reach each other, to have one.
   */
  async leader(): Promise<TestMember> {
    const name = await this.#supervisor.request({ kind: "leader" });
    return this.members.find((member) => member.name === name)!;
  }

  /**
   * Lets only members of the same group hear each other; those that are in no group make one more. So
   * `partition([a])` cuts `a` off from all others, and `partition([a, b], [b, c])` only `a` from `c`. Clients still reach
   * every member. Replaces an earlier partition. Rejects if a group is not a list of this cluster's members.
   */
  async partition(...groups: readonly (readonly TestMember[])[]): Promise<void> {
    const all = [...this.members, ...this.observers];
    if (!groups.every((group) => Array.isArray(group) && group.every((member) => all.includes(member)))) {
      throw new TypeError("partition takes lists of this cluster's members, such as partition([cluster.members[0]])");
    }
    await this.#supervisor.request({ kind: "partition", groups: groups.map((group) => group.map(({ name }) => name)) });
  }

  /** Ends a partition. Resolves when the running members follow one leader, or at once if too few run to have one. */
  async heal(): Promise<void> {
    await this.#supervisor.request({ kind: "heal" });
  }

  /** Kills all members and removes what they have stored. Resolves when no process and no file is left. */
  close(): Promise<void> {
    return this.#supervisor.close();
  }

  /** Calls {@link close}, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** Users of JavaScript have no compiler that tells them of a misspelt option. */
function rejectUnknownOptions(options: TestClusterOptions): void {
  const known: Readonly<Record<keyof TestClusterOptions, true>> = {
    members: true,
    flags: true,
    startLimitMs: true,
    observers: true,
  };
  if (typeof options !== "object" || options === null) {
    throw new TypeError("TestCluster.start takes an object with options, such as { members: 3 }");
  }
  const unknown = Object.keys(options).find((name) => !Object.hasOwn(known, name));
  if (unknown === undefined) return;
  throw new TypeError(`there is no option ${unknown}; a test cluster has ${Object.keys(known).join(", ")}`);
}

/** A member of a {@link TestCluster}: a process of its own. */
export interface TestMember {
  /** `"m1"`, `"m2"` and so on. */
  readonly name: string;
  /** Such as `"http://127.0.0.1:12001"`. It stays the same over restarts. */
  readonly clientUrl: string;
  /**
   * Stops the process where it is (SIGSTOP). Its connections stay open, and nobody is answered: calls wait until they time
   * out or {@link resume}. Rejects if the member does not run.
   */
  pause(): Promise<void>;
  /** Lets a paused member go on. Resolves as {@link restart} does. */
  resume(): Promise<void>;
  /** Ends the process at once (SIGKILL), as a crash would. Connections are reset; what was acknowledged is kept. */
  kill(): Promise<void>;
  /** Ends the process in order (SIGTERM): a leader hands over first, and calls under way may finish within a second. */
  stop(): Promise<void>;
  /**
   * Starts the member again with the same address and data, after killing it if it runs. Resolves when the running members
   * follow one leader and serve clients, or at once if too few run to have one.
   */
  restart(): Promise<void>;
  /** The last 64 KiB of what the member has logged, over all its lives. */
  log(): Promise<string>;
}

class RemoteMember implements TestMember {
  readonly name: string;
  readonly clientUrl: string;
  readonly #supervisor: SupervisorClient;

  constructor(supervisor: SupervisorClient, { name, clientUrl }: MemberAddress) {
    this.#supervisor = supervisor;
    this.name = name;
    this.clientUrl = clientUrl;
  }

  pause(): Promise<void> {
    return this.#do("pause");
  }
  resume(): Promise<void> {
    return this.#do("resume");
  }
  kill(): Promise<void> {
    return this.#do("kill");
  }
  stop(): Promise<void> {
    return this.#do("stop");
  }
  restart(): Promise<void> {
    return this.#do("restart");
  }
  async log(): Promise<string> {
    return (await this.#supervisor.request({ kind: "log", member: this.name })) as string;
  }

  async #do(kind: "pause" | "resume" | "kill" | "stop" | "restart"): Promise<void> {
    await this.#supervisor.request({ kind, member: this.name });
  }
}
