/**
 * The supervisor process of a test cluster. It executes requests from the test's process (supervisor-client.ts). When
 * that process exits for any reason, the supervisor kills all members, including paused ones, removes their directory
 * and exits.
 *
 *   quorate-cluster-XXXXXX/
 *     m1/                  the working directory of m1
 *       data/              its data directory
 *       own.peers          the Unix socket on which it listens for peers
 *       m2.peers m3.peers  the Unix sockets through which it connects to its peers (partition-proxy.ts)
 *     m2/ m3/ o1/          likewise
 */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { freePort } from "./free-ports.ts";
import { flagAmong, initialClusterOf, memberFlags, PER_MEMBER_FLAGS } from "./member-flags.ts";
import { follows, leaderOf, type RaftStatus, raftStatusOf } from "./member-probes.ts";
import { MemberProcess } from "./member-process.ts";
import { PartitionProxy } from "./partition-proxy.ts";
import { Supervisor } from "./supervisor.ts";
import type {
  AccessSpec,
  MemberAddress,
  Operations,
  RequestMessage,
  SupervisorMessage,
  TestClusterSpec,
} from "./supervisor-client.ts";

/** The entry point of `quorate`: a bundled file next to this one, or the source file in the repository. */
const QUORATE = join(
  dirname(import.meta.filename),
  import.meta.filename.endsWith(".ts") ? "../../cli/src/main.ts" : "quorate.js",
);

const POLL_INTERVAL_MS = 10;
/** How long an election or a member's restart may take. Generous, because the machine may be heavily loaded. */
const RECOVERY_TIMEOUT_MS = 60_000;
const SHOWN_LOG_CHARACTERS = 2000;

/** The flags that the supervisor controls, which a test cannot set. */
const OWN_FLAGS: readonly string[] = [...PER_MEMBER_FLAGS, "listen-client-http-urls", "config-file"];

/**
 * With these flags a new leader is elected within a second, and startup does not wait for fsync. Acknowledged writes
 * survive a process crash, but not a machine crash.
 */
const TEST_FLAGS: readonly string[] = ["--heartbeat-interval=50", "--election-timeout=500", "--unsafe-no-fsync"];

class Member extends MemberProcess {
  readonly clientUrl: string;
  readonly flags: readonly string[];

  constructor({ name, clientUrl }: MemberAddress, flags: readonly string[]) {
    super(name);
    this.clientUrl = clientUrl;
    this.flags = flags;
  }
}

class TestClusterSupervisor extends Supervisor<Member> implements Operations {
  #directory: string | null = null;
  #proxy: PartitionProxy | null = null;
  #closed: Promise<void> | null = null;

  /**
   * Resolves when all members are serving. Rejects with a user-facing Error. The caller must call {@link close} in
   * either case.
   */
  async start({ memberCount, observerCount, flags, startLimitMs }: TestClusterSpec): Promise<readonly MemberAddress[]> {
    const refused = flagAmong(OWN_FLAGS, flags);
    if (refused !== undefined) throw new Error(`a test cluster chooses --${refused} itself; leave it out of the flags`);
    const names = Array.from({ length: memberCount }, (_, i) => `m${i + 1}`);
    const observerNames = Array.from({ length: observerCount }, (_, i) => `o${i + 1}`);
    const directory = makeDirectory([...names, ...observerNames]);
    this.#directory = directory;
    // Relative paths keep the Unix socket paths within their length limit, wherever the directory is.
    process.chdir(directory);
    this.#proxy = new PartitionProxy([...names, ...observerNames]);
    await this.#proxy.listen();
    const initialCluster = initialClusterOf(names.map((name) => ({ name, peerUrl: `unix://${name}.peers` })));
    const launch = async (name: string, among: Member[]): Promise<void> => {
      const location = {
        name,
        dataDirectory: join(directory, name, "data"),
        clientUrl: `http://127.0.0.1:${await freePort()}`,
        peerUrl: `unix://${name}.peers`,
        peerListenUrl: "unix://own.peers",
      };
      const member = new Member(location, [...memberFlags(location, initialCluster), ...TEST_FLAGS, ...flags]);
      among.push(member);
      this.#launch(member);
    };
    for (const name of names) await launch(name, this.members);
    await this.#untilServing(startLimitMs, this.members);
    for (const name of observerNames) await launch(name, this.observers);
    if (observerCount > 0) await this.#untilServing(startLimitMs, this.observers);
    return this.all.map(({ name, clientUrl }) => ({ name, clientUrl }));
  }

  async setUpAccess(spec: AccessSpec): Promise<readonly string[]> {
    const { setUpAccess } = await import("./test-cluster-access.ts");
    const clientUrls = this.all.map(({ clientUrl }) => clientUrl);
    return setUpAccess(QUORATE, clientUrls, spec);
  }

  async log(name: string): Promise<string> {
    return this.#named(name).log;
  }

  async pause(name: string): Promise<void> {
    this.#named(name).pause();
  }

  async resume(name: string): Promise<void> {
    this.#named(name).resume();
    await this.#untilServing(RECOVERY_TIMEOUT_MS);
  }

  async kill(name: string): Promise<void> {
    await this.#named(name).end("SIGKILL");
  }

  stop(name: string): Promise<void> {
    return this.#named(name).stop();
  }

  async restart(name: string): Promise<void> {
    await this.kill(name);
    this.#launch(this.#named(name));
    await this.#untilServing(RECOVERY_TIMEOUT_MS, [this.#named(name)]);
  }

  async partition(groups: readonly (readonly string[])[]): Promise<void> {
    this.#proxy!.partition(groups);
  }

  async heal(): Promise<void> {
    this.#proxy!.heal();
    await this.#untilServing(RECOVERY_TIMEOUT_MS);
  }

  /** Resolves with the name of the leader that a quorum follows. */
  async leader(): Promise<string> {
    const deadline = performance.now() + RECOVERY_TIMEOUT_MS;
    for (;;) {
      this.#requireQuorum();
      const leader = leaderOf(await this.#pollRaftStatus(), this.#majority, this.#connects);
      if (leader !== undefined) return leader.name;
      if (performance.now() > deadline)
        throw new Error(this.#timeoutText("no leader was elected", RECOVERY_TIMEOUT_MS));
      await sleep(POLL_INTERVAL_MS);
    }
  }

  /** Kills all members, including paused ones, and removes the cluster's directory. */
  close(): Promise<void> {
    this.#closed ??= this.killAll().then(() => {
      this.#proxy?.close();
      process.chdir("/");
      if (this.#directory !== null) rmSync(this.#directory, { recursive: true, force: true, maxRetries: 10 });
      send({ leftovers: null });
    });
    return this.#closed;
  }

  #launch(member: Member): void {
    if (this.#closed !== null) throw new Error("the test cluster is closed");
    this.launch(member, member.flags, { directory: join(this.#directory!, member.name) });
    send({ leftovers: { directory: this.#directory!, pids: this.all.flatMap(({ pid }) => pid ?? []) } });
  }

  #named(name: string): Member {
    return this.all.find((member) => member.name === name)!;
  }

  get #majority(): number {
    return Math.floor(this.members.length / 2) + 1;
  }

  readonly #connects = (a: string, b: string): boolean => this.#proxy!.connects(a, b);

  /** The members that are running and not paused. */
  get #running(): readonly Member[] {
    return this.members.filter((member) => member.state === "running");
  }

  /** Queries every running member for its leader. Members that do not respond are omitted. */
  async #pollRaftStatus(): Promise<readonly RaftStatus[]> {
    return (await raftStatusesOf(this.#running)).filter((status) => status !== null);
  }

  /** Returns the running members that can reach a quorum, and can therefore take part in an election. */
  #electors(): readonly Member[] {
    const running = this.#running;
    return running.filter(
      (member) => running.filter((other) => this.#connects(member.name, other.name)).length >= this.#majority,
    );
  }

  /**
   * Resolves when all members that can reach a quorum follow the same leader, or immediately if there are none. Rejects
   * if one of the newly `launched` members has exited unexpectedly.
   */
  async #untilServing(timeoutMs: number, launched: readonly Member[] = []): Promise<void> {
    const deadline = performance.now() + timeoutMs;
    for (;;) {
      const crashed = launched.find((member) => member.state === "crashed");
      if (crashed !== undefined) throw new Error(`${crashed.name} exited: ${crashed.exitReason}\n${logOf(crashed)}`);
      const electors = this.#electors();
      if (electors.length === 0 || this.#closed !== null) return;
      const seen = await this.#pollRaftStatus();
      const leader = leaderOf(seen, this.#majority, this.#connects);
      const followers = leader === undefined ? [] : seen.filter((each) => follows(each, leader));
      if (leader !== undefined && electors.every(({ name }) => followers.some((each) => each.name === name))) {
        if (await this.#areObserversReady(leader, followers)) return;
      }
      if (performance.now() > deadline) throw new Error(this.#timeoutText("the test cluster was not ready", timeoutMs));
      await sleep(POLL_INTERVAL_MS);
    }
  }

  /**
   * Resolves with true if the observers know who the leader is. Only running observers that can reach one of
   * `followers` are checked.
   */
  async #areObserversReady(leader: RaftStatus, followers: readonly RaftStatus[]): Promise<boolean> {
    const able = this.observers.filter(
      ({ name, state }) => state === "running" && followers.some((each) => this.#connects(name, each.name)),
    );
    return (await raftStatusesOf(able)).every((each) => each !== null && follows(each, leader));
  }

  #requireQuorum(): void {
    if (this.#electors().length > 0) return;
    const states = this.members.map(
      ({ name, state }) => `${name} ${state === "crashed" ? "exited unexpectedly" : state}`,
    );
    const isCut = this.#proxy!.isPartitioned ? ", and there is a partition" : "";
    throw new Error(
      `no leader can be elected: ${this.#majority} members that reach each other are needed (${states.join(", ")}${isCut})`,
    );
  }

  #timeoutText(problem: string, timeoutMs: number): string {
    return [`${problem} within ${timeoutMs / 1000} s`, ...this.all.map(logOf)].join("\n");
  }
}

function raftStatusesOf(members: readonly Member[]): Promise<(RaftStatus | null)[]> {
  return Promise.all(members.map(({ name, clientUrl }) => raftStatusOf(name, clientUrl)));
}

/**
 * Sends a message if the channel is still open. The test's process may exit at any time, which the "disconnect" event
 * handles.
 */
function send(message: SupervisorMessage, sent: () => void = () => {}): void {
  if (process.connected) process.send!(message, sent);
  else sent();
}

function makeDirectory(names: readonly string[]): string {
  try {
    const directory = mkdtempSync(join(tmpdir(), "quorate-cluster-"));
    for (const name of names) mkdirSync(join(directory, name));
    return directory;
  } catch (error) {
    const problem = (error as Error).message;
    throw new Error(`a test cluster needs a temporary directory; set TMPDIR to a writable directory (${problem})`);
  }
}

function logOf({ name, log }: Member): string {
  return `--- the log of ${name} ends:\n${log.slice(-SHOWN_LOG_CHARACTERS)}`;
}

// `cluster member` exits when its standard input closes, so a member does not outlive a killed supervisor.
const supervisor = new TestClusterSupervisor([process.execPath, QUORATE, "cluster", "member"]);
process.on("message", async ({ id, operation, argument }: RequestMessage) => {
  try {
    const result = await supervisor[operation](argument as never);
    send({ id, result }, () => {
      if (operation === "close") process.exit();
    });
  } catch (error) {
    send({ id, error: (error as Error).message });
  }
});
for (const event of ["disconnect", "SIGINT", "SIGTERM", "SIGHUP"]) {
  process.on(event, () => supervisor.close().then(() => process.exit()));
}
