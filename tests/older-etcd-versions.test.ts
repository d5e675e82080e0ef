/**
 * Members of every supported etcd version are swapped for Quorate, in clusters whose members were promoted, moved, removed
 * and restored. etcd's own bugs leave wrong member tables in such clusters. All programs are real processes.
 */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, type TestContext, test } from "node:test";
import {
  AuthStatusRequest,
  AuthStatusResponse,
  AuthUserChangePasswordRequest,
  AuthUserChangePasswordResponse,
  type Init,
  MemberAddRequest,
  MemberAddResponse,
  MemberListRequest,
  MemberListResponse,
  MemberPromoteRequest,
  MemberPromoteResponse,
  MemberRemoveRequest,
  MemberRemoveResponse,
  MemberUpdateRequest,
  MemberUpdateResponse,
  type MessageType,
  MoveLeaderRequest,
  MoveLeaderResponse,
  StatusRequest,
  StatusResponse,
} from "@quorate/api/messages";
import { parseArguments } from "../packages/host/src/config/read-config.ts";
import {
  freePorts,
  type Ports,
  repeatWhile,
  runQuorate,
  ServerProcess,
  type StartOptions,
  until,
} from "./harness/processes.ts";
import { type ProgramName, pathOf, without } from "./harness/programs.ts";
import { Calls, isTransient, LEARNER_LAGS, throughElections } from "./harness/rpc.ts";

/** Without the strict check, a member need not have been connected for five seconds before the next change. */
const FLAGS = ["--election-timeout=500", "--strict-reconfig-check=false"];
const SNAPSHOTS = "--snapshot-count=1";

type Program = ProgramName | "quorate";

/** One member, which keeps its directory and ports while its program changes. */
class Seat {
  readonly name: string;
  readonly ports: Ports;
  readonly directory: string = mkdtempSync(join(tmpdir(), "older-etcd-"));
  readonly data: string = join(this.directory, "data");
  readonly flags: string[] = [...FLAGS];
  cluster: readonly Seat[] = [this];
  id = 0n;
  server: ServerProcess | undefined;
  calls!: Calls;

  private constructor(name: string, ports: Ports) {
    this.name = name;
    this.ports = ports;
  }

  static async make(context: TestContext, name: string): Promise<Seat> {
    const seat = new Seat(name, await freePorts());
    context.after(async () => {
      await seat.stop();
      rmSync(seat.directory, { recursive: true });
    });
    return seat;
  }

  get peerUrl(): string {
    return `http://127.0.0.1:${this.ports.peer}`;
  }

  get endpoint(): string {
    return `127.0.0.1:${this.ports.client}`;
  }

  async launch(program: Program, options: StartOptions = {}): Promise<ServerProcess> {
    await this.stop();
    const { name, directory, ports, cluster } = this;
    const flags = [...this.flags, ...(options.flags ?? [])];
    const common = { name, directory, ports, cluster, waitUntilReady: false, ...options };
    this.server = await (program === "quorate"
      ? ServerProcess.quorate({ ...common, flags: [...flags, "--import-etcd"] })
      : ServerProcess.etcd({ ...common, flags, program: pathOf(program) }));
    this.calls = new Calls(ports.client);
    return this.server;
  }

  /** Starts the program, and waits until it has published its name. A learner is never healthy. */
  async start(program: Program, options: StartOptions = {}): Promise<void> {
    const server = await this.launch(program, options);
    const isReady = (): boolean => server.log.includes("ready to serve client requests");
    await until(`${this.name} is ready`, () => server.hasExited || isReady()).catch(() => {});
    assert.ok(isReady() && !server.hasExited, `${this.name} did not become ready; it wrote:\n${server.log}`);
    this.id = (await this.status()).header!.memberId;
  }

  async stop(signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    this.calls?.close();
    await this.server?.kill(signal);
  }

  /** Converts the directory back, and returns the version of etcd that the command says to start. */
  async exportInPlace(): Promise<string | undefined> {
    await this.stop("SIGTERM");
    const { code, stdout, stderr } = await runQuorate(["utl", "export-etcd", "--in-place", this.data]);
    assert.equal(code, 0, stderr);
    return /start etcd (\S+) on it/.exec(stdout)?.[1];
  }

  async exportedStorageVersion(): Promise<string | undefined> {
    const database = join(this.data, "member/snap/db");
    const { stdout } = await runQuorate(["utl", "snapshot", "status", database, "-w", "fields"]);
    return /^"Version" : (.*)$/m.exec(stdout)?.[1];
  }

  /** Returns the log of a conversion that must be refused without changing a file. */
  async refusal(...flags: string[]): Promise<string> {
    await this.stop("SIGTERM");
    const files = (): string[] =>
      readdirSync(this.data, { recursive: true }).map((name) => {
        const status = statSync(join(this.data, String(name)));
        return `${name} ${status.isFile() && status.mtimeMs}`;
      });
    const before = files();
    const server = await this.launch("quorate", { flags });
    await until("the start fails", () => server.hasExited);
    assert.deepEqual(files(), before);
    return server.log;
  }

  status(): Promise<StatusResponse> {
    return throughElections("it has a status", (options) =>
      this.calls.unary("etcdserverpb.Maintenance/Status", StatusRequest, StatusResponse, {}, options),
    );
  }

  async put(key: string): Promise<void> {
    await throughElections(`${key} is written`, (options) => this.calls.put(key, key, options));
  }

  async has(...keys: string[]): Promise<void> {
    for (const key of keys) {
      assert.equal(await throughElections(`${key} is read`, (options) => this.calls.get(key, options)), key);
    }
  }

  /** The member list, once this member has applied everything committed so far. */
  async members(): Promise<MemberListResponse["members"]> {
    await throughElections("it has caught up", (options) => this.calls.get("any", options));
    return (await this.calls.unary("etcdserverpb.Cluster/MemberList", MemberListRequest, MemberListResponse, {}))
      .members;
  }

  /** Repeats the call on a timeout: etcd 3.5.16 may drop a change that closely follows another, and never responds. */
  change<Request extends object, Response extends object>(
    method: string,
    types: readonly [MessageType<Request>, MessageType<Response>],
    request: Init<Request>,
  ): Promise<Response> {
    return throughElections(`${method} returns`, (options) =>
      this.calls.unary(`etcdserverpb.Cluster/${method}`, ...types, request, options),
    );
  }

  async addLearner(peerUrl: string): Promise<bigint> {
    const request = { peerURLs: [peerUrl], isLearner: true };
    return (await this.change("MemberAdd", [MemberAddRequest, MemberAddResponse], request)).member!.ID;
  }

  async remove(ID: bigint): Promise<void> {
    await this.change("MemberRemove", [MemberRemoveRequest, MemberRemoveResponse], { ID });
  }

  /** Joins the cluster as kubeadm does: as a learner that is then promoted. */
  async join(others: readonly Seat[], program: Program): Promise<void> {
    const ID = await others[0]!.addLearner(this.peerUrl);
    for (const other of others) await other.members();
    this.cluster = [...others, this];
    this.flags.push("--initial-cluster-state=existing");
    await this.start(program);
    await repeatWhile(LEARNER_LAGS, "the learner is promoted", () =>
      others[0]!.change("MemberPromote", [MemberPromoteRequest, MemberPromoteResponse], { ID }),
    );
    await until("it knows that it votes", async () => !(await this.status()).isLearner);
  }

  async lead(seats: readonly Seat[]): Promise<void> {
    await until(`${this.name} leads`, async () => {
      const { leader } = await this.status();
      const { calls } = seats.find(({ id }) => id === leader) ?? this;
      const request = { targetID: this.id };
      if (leader === this.id) return true;
      await calls
        .unary("etcdserverpb.Maintenance/MoveLeader", MoveLeaderRequest, MoveLeaderResponse, request)
        .catch((error: Error) => assert.ok(isTransient(error) || /not leader/.test(error.message), error));
      return false;
    });
  }

  /** Replaces the directory with one that `tool` restores from a snapshot of the member `from`. */
  async restore(from: Seat, tool: ProgramName): Promise<void> {
    const snapshot = join(this.directory, "snapshot.db");
    await ctl(from, "snapshot", "save", snapshot);
    await from.stop();
    run(tool, ["snapshot", "restore", snapshot, ...this.restoreFlags()]);
  }

  restoreFlags(): string[] {
    const { name, data, peerUrl } = this;
    return [
      `--data-dir=${data}`,
      `--name=${name}`,
      `--initial-cluster=${name}=${peerUrl}`,
      `--initial-advertise-peer-urls=${peerUrl}`,
    ];
  }
}

function run(program: ProgramName, args: readonly string[], api = "3"): void {
  execFileSync(pathOf(program), args, { stdio: "pipe", env: { ...process.env, ETCDCTL_API: api } });
}

async function ctl(seat: Seat, ...words: string[]): Promise<void> {
  const { code, stderr } = await runQuorate(["ctl", `--endpoints=${seat.endpoint}`, ...words]);
  assert.equal(code, 0, stderr);
}

async function statusOf(seats: readonly Seat[]): Promise<string> {
  const { stdout } = await runQuorate(["cluster", "status", `--endpoints=${seats.map(({ endpoint }) => endpoint)}`]);
  return stdout.replaceAll(/\s+/g, " ");
}

/** Three voters, of which two were learners. The first has no snapshot, and the third has one after every change. */
async function grown(context: TestContext, etcd: ProgramName): Promise<[Seat, Seat, Seat]> {
  const [m1, m2, m3] = [await Seat.make(context, "m1"), await Seat.make(context, "m2"), await Seat.make(context, "m3")];
  m3.flags.push(SNAPSHOTS);
  await m1.start(etcd);
  await m1.put("before");
  await m2.join([m1], etcd);
  await m3.join([m1, m2], etcd);
  return [m1, m2, m3];
}

/** A running member whose directory `tool` has restored from the snapshot of a cluster at other addresses. */
async function restored(context: TestContext, etcd: ProgramName, tool: ProgramName): Promise<Seat> {
  const [old, m1] = [await Seat.make(context, "old"), await Seat.make(context, "m1")];
  await old.start(etcd);
  await old.remove(await old.addLearner(m1.peerUrl));
  await old.put("before");
  await m1.restore(old, tool);
  await m1.start(etcd);
  return m1;
}

const VERSIONS: readonly (readonly [etcd: ProgramName, restoredBy: ProgramName])[] = [
  ["etcd-3.4", "etcdctl-3.4"],
  ["etcd-3.5.16", "etcdctl-3.4"],
  ["etcd-3.5.36", "etcdctl-3.4"],
  ["etcd-3.6.17", "etcdutl"],
  ["etcd", "etcdutl"],
];

describe("a migration", { concurrency: 2 }, () => {
  for (const [etcd, tool] of VERSIONS) {
    const skip = etcd === "etcd" ? without("etcd 3.7", tool) : without(etcd, tool);

    test(`from ${etcd} keeps the voters, and the writes during each swap`, { skip }, async (context) => {
      const seats = await grown(context, etcd);
      const [m1, m2, m3] = seats;
      const [gone, rejected, moved] = await Promise.all(
        [1, 2, 3].map(async () => `http://127.0.0.1:${(await freePorts()).peer}`),
      );
      const learner = await m1.addLearner(gone!);
      await assert.rejects(m1.addLearner(rejected!), /too many learner/);
      await m1.remove(learner);
      const update = { ID: m2.id, peerURLs: [m2.peerUrl, moved!].sort() };
      await m1.change("MemberUpdate", [MemberUpdateRequest, MemberUpdateResponse], update);
      const members = await m1.members();
      const keys = ["before"];
      for (const [seat, other] of [
        [m1, m2],
        [m3, m2],
        [m2, m1],
      ] as const) {
        await seat.members();
        await seat.stop();
        keys.push(`without ${seat.name}`);
        await other.put(keys.at(-1)!);
        await seat.start("quorate");
        await seat.has(...keys);
        assert.deepEqual(await seat.members(), members);
        if (seat !== m1) continue;
        // etcd before 3.6 publishes its name by a v2 request, and 3.4 does not know the request for the auth status.
        await m1.lead(seats);
        await m1.calls.unary("etcdserverpb.Auth/AuthStatus", AuthStatusRequest, AuthStatusResponse, {});
        await m2.start(etcd);
        await m1.put("mixed");
        for (const each of seats) await each.has("mixed");
        assert.doesNotMatch(await statusOf(seats), /voters differ/);
      }
      assert.match(await statusOf(seats), /leads 3 voting members/);
    });

    test(`from a restored ${etcd} serves, by its leader's snapshot and by its directory`, { skip }, async (context) => {
      const m1 = await restored(context, etcd, tool);
      const [m2, m3] = [await Seat.make(context, "m2"), await Seat.make(context, "m3")];
      await m2.join([m1], etcd);
      // A restored log does not begin at the first entry, so the leader sends a snapshot.
      await m3.join([m1, m2], "quorate");
      assert.match(m3.server!.log, /applied snapshot/);
      const members = await m1.members();
      assert.deepEqual(members.map(({ name, isLearner }) => `${name} ${isLearner}`).sort(), [
        "m1 false",
        "m2 false",
        "m3 false",
      ]);
      for (const [seat, other] of [
        [m3, m1],
        [m1, m2],
        [m2, m3],
      ] as const) {
        await seat.stop();
        await other.put(seat.name);
        await seat.start("quorate");
        await seat.has("before", seat.name);
        assert.deepEqual(await seat.members(), members);
      }
      assert.doesNotMatch(await statusOf([m1, m2, m3]), /voters differ/);
    });
  }

  for (const [version, etcd, storageVersion] of [
    ["3.4", "etcd-3.4", ""],
    ["3.5", "etcd-3.5.36", ""],
    ["3.6", "etcd-3.6.17", "3.6.0"],
  ] as const) {
    test(`from ${etcd} can be undone before the first start, with the same storage version`, {
      skip: without(etcd, "etcd-3.6.17"),
    }, async (context) => {
      const m1 = await Seat.make(context, "m1");
      await m1.start(etcd);
      await m1.put("before");
      await until("the versions are decided", async () => {
        const versions = await (await fetch(`http://${m1.endpoint}/version`)).text();
        return (
          versions.includes(`"etcdcluster":"${version}.0"`) && (await m1.status()).storageVersion === storageVersion
        );
      });
      await m1.stop("SIGTERM");
      const original = join(m1.directory, "original");
      renameSync(m1.data, original);
      const restore = ["snapshot", "restore", join(original, "member/snap/db"), "--skip-hash-check"];
      for (const words of [restore, ["import-etcd", original]]) {
        rmSync(m1.data, { recursive: true, force: true });
        assert.equal((await runQuorate(["utl", ...words, "--data-dir", m1.data])).code, 0);
        assert.equal(await m1.exportInPlace(), version);
        assert.equal(await m1.exportedStorageVersion(), storageVersion);
      }
      await m1.start(version === "3.5" ? "etcd-3.6.17" : etcd);
      await m1.has("before");
    });

    test(`can be undone while a member of ${etcd} remains, and the export names its version`, {
      skip: without(etcd, "etcd-3.6.17"),
    }, async (context) => {
      const [m1, m2] = [await Seat.make(context, "m1"), await Seat.make(context, "m2")];
      await m1.start(etcd);
      await m2.join([m1], etcd);
      await m2.start("quorate");
      await until("the cluster version is decided", async () =>
        (await (await fetch(`http://${m2.endpoint}/version`)).text()).includes(`"etcdcluster":"${version}.0"`),
      );
      await m2.put("mixed");
      assert.equal(await m2.exportInPlace(), version);
      // etcd 3.4 and 3.5 ignore a newer storage version, but keep it, and the upgrade to 3.6 then fails.
      assert.equal(await m2.exportedStorageVersion(), storageVersion);
      await m2.start(etcd);
      await m2.has("mixed");
      if (version === "3.4") {
        // etcd 3.4 never updates the term in the exported database, which it sends to m3 and leaves to the next import.
        const m3 = await Seat.make(context, "m3");
        await m1.lead([m1, m2]);
        await m2.lead([m1, m2]);
        await m2.put("later term");
        await m3.join([m2, m1], "quorate");
        assert.match(m3.server!.log, /applied snapshot/);
        await m2.start("quorate");
        for (const seat of [m2, m3]) await seat.has("later term");
      }
      if (version !== "3.5") return;
      await m2.start("etcd-3.6.17");
      await m2.has("mixed");
    });
  }

  test("that is complete is undone by etcd 3.7, as the export says, or by 3.6 after a downgrade", {
    skip: without("etcd 3.7", "etcd-3.6.17"),
  }, async (context) => {
    const m1 = await Seat.make(context, "m1");
    const untilStorage = (version: string) =>
      until(`the storage version is ${version}`, async () => (await m1.status()).storageVersion === version);
    await m1.start("quorate");
    await m1.put("before");
    await untilStorage("3.7.0");
    assert.equal(await m1.exportInPlace(), "3.7");
    assert.equal(await m1.exportInPlace(), "3.7", "also when it is run again");
    const refusing = await m1.launch("etcd-3.6.17");
    await until("etcd 3.6 exits", () => refusing.hasExited);
    await m1.start("etcd");
    await m1.start("quorate");
    await ctl(m1, "downgrade", "enable", "3.6");
    await untilStorage("3.6.0");
    assert.equal(await m1.exportInPlace(), "3.6");
    await m1.start("etcd-3.6.17");
    await m1.has("before");
  });

  test("that is complete is undone to etcd 3.5 by the guide's commands, and can still be upgraded to 3.6", {
    skip: without("etcd 3.7", "etcdutl", "etcd-3.5.36", "etcd-3.6.17"),
  }, async (context) => {
    const m1 = await Seat.make(context, "m1");
    await m1.start("etcd-3.5.36");
    await m1.put("before");
    await m1.start("quorate");
    await until("the storage version is 3.7", async () => (await m1.status()).storageVersion === "3.7.0");
    await m1.put("after");
    await ctl(m1, "snapshot", "save", join(m1.directory, "last.db"));
    await m1.stop();
    const guide = readFileSync(join(import.meta.dirname, "../docs/guides/migrate-from-etcd.md"), "utf8");
    const [restore, migrate] = guide.match(/(?<=^\$ etcdutl ).*/gm)!.map((line) => line.split(" "));
    for (const words of [[...restore!, ...m1.restoreFlags().slice(1)], migrate!]) {
      execFileSync(pathOf("etcdutl"), words, { stdio: "pipe", cwd: m1.directory });
    }
    for (const etcd of ["etcd-3.5.36", "etcd-3.6.17"] as const) {
      await m1.start(etcd, { flags: [`--data-dir=${join(m1.directory, "restored")}`] });
      await m1.has("before", "after");
      await m1.stop("SIGTERM");
    }
  });

  for (const [source, tool] of [
    ["etcd-3.4", "etcdctl-3.4"],
    ["etcd-3.5.36", "etcdctl-3.4"],
    ["etcd-3.6.17", "etcdctl-3.4"],
    ["quorate", "etcdctl-3.4"],
    ["etcd-3.5.36", "etcdutl"],
  ] as const) {
    test(`starts on what ${tool} has just restored from ${source}, as etcd 3.5 does`, {
      skip: without("etcd-3.4", "etcd-3.5.36", "etcd-3.6.17", tool),
    }, async (context) => {
      const [old, m1] = [await Seat.make(context, "old"), await Seat.make(context, "m1")];
      await old.start(source);
      await old.put("before");
      await until("the cluster version is decided", async () =>
        /"etcdcluster":"3\.[4-7]/.test(await (await fetch(`http://${old.endpoint}/version`)).text()),
      );
      await m1.restore(old, tool);
      const copy = join(m1.directory, "copy");
      cpSync(m1.data, copy, { recursive: true });
      await m1.start("etcd-3.5.36", { flags: [`--data-dir=${copy}`] });
      const members = await m1.members();
      await m1.start("quorate");
      await m1.has("before");
      assert.deepEqual(await m1.members(), members);
    });
  }

  for (const etcd of ["etcd-3.4", "etcd-3.5.36", "etcd-3.6.17"] as const) {
    test(`knows every flag in the help of ${etcd}`, { skip: without(etcd) }, async () => {
      const { stdout, stderr } = spawnSync(pathOf(etcd), ["--help"], { encoding: "utf8" });
      const flags = (stdout + stderr).match(/(?<=^ +)--[\w-]+/gm)!;
      assert.ok(flags.length > 60);
      for (const flag of flags) {
        try {
          parseArguments([`${flag}=1`]);
        } catch (error) {
          assert.doesNotMatch(String(error), /not defined/);
        }
      }
    });
  }

  test("keeps the flags of etcd 3.5, and the log line that Testcontainers waits for", {
    skip: without("etcd-3.5.36"),
  }, async (context) => {
    const m1 = await Seat.make(context, "m1");
    m1.flags.push("--enable-v2=false", "--proxy", "off", "--discovery-fallback=proxy", "--v2-deprecation=not-yet");
    m1.flags.push("--experimental-corrupt-check-time=1h", "--experimental-compact-hash-check-enabled");
    for (const program of ["etcd-3.5.36", "quorate"] as const) {
      await m1.start(program);
      const line = '"msg":"grpc service status changed","service":"","status":"SERVING"}';
      await until(`${program} logs that it serves`, () => m1.server!.log.includes(line));
    }
    assert.match(m1.server!.log, /no effect: --enable-v2 \(there is no v2 API\)/);
  });

  const WITH_34 = { skip: without("etcd-3.4", "etcdctl-3.4") };
  const WITH_35 = { skip: without("etcd-3.5.16", "etcdctl-3.4") };

  test("of a copy of a restored etcd-3.4 keeps what its applied index does not cover", WITH_34, async (context) => {
    const m1 = await restored(context, "etcd-3.4", "etcdctl-3.4");
    await ctl(m1, "user", "add", "root:first");
    await ctl(m1, "user", "grant-role", "root", "root");
    await m1.addLearner(`http://127.0.0.1:${(await freePorts()).peer}`);
    const members = await m1.members();
    const change = { name: "root", password: "second" };
    await m1.calls.unary(
      "etcdserverpb.Auth/UserChangePassword",
      AuthUserChangePasswordRequest,
      AuthUserChangePasswordResponse,
      change,
    );
    await ctl(m1, "auth", "enable");
    await m1.stop("SIGTERM");
    const copy = join(m1.directory, "copy");
    const { code, stderr } = await runQuorate(["utl", "import-etcd", m1.data, `--data-dir=${copy}`]);
    assert.equal(code, 0, stderr);
    await (await m1.launch("quorate", { flags: [`--data-dir=${copy}`] })).untilReady();
    await ctl(m1, "--user=root:second", "put", "after", "after");
    const { stdout } = await runQuorate(["ctl", `--endpoints=${m1.endpoint}`, "--user=root:second", "member", "list"]);
    assert.deepEqual(
      stdout.match(/^\w+/gm),
      members.map(({ ID }) => ID.toString(16)),
    );
  });

  for (const [place, flags] of [
    ["the WAL", []],
    ["a snapshot", [SNAPSHOTS]],
  ] as const) {
    test(`is refused with v2 keys in ${place}, until they are deleted as advised`, WITH_35, async (context) => {
      const m1 = await Seat.make(context, "m1");
      const v2 = (...words: string[]): void => run("etcdctl-3.4", [`--endpoints=http://${m1.endpoint}`, ...words], "2");
      const start = async (...more: string[]): Promise<void> => {
        await m1.start("etcd-3.5.16", { flags: ["--enable-v2", ...more] });
        for (const key of ["a", "b", "c"]) await m1.put(key);
      };
      await start();
      v2("set", "/flannel/config", "value");
      await start(...flags);
      assert.match(
        await m1.refusal(),
        /data of etcd's v2 API, such as \W+flannel.*etcdctl rm --recursive KEY.*--snapshot-count=1/,
      );
      await start();
      v2("rm", "--recursive", "/flannel");
      await m1.stop("SIGTERM");
      await m1.start("etcd-3.5.16", { flags: [SNAPSHOTS] });
      await m1.stop("SIGTERM");
      await m1.start("quorate");
      await m1.has("a");
    });
  }

  test("is refused while etcd 3.6 lists a member that Raft does not know, until it is removed as advised", {
    skip: WITH_35.skip || without("etcd-3.6.17"),
  }, async (context) => {
    const m1 = await restored(context, "etcd-3.5.16", "etcdctl-3.4");
    await m1.stop("SIGTERM");
    await m1.start("etcd-3.6.17", { flags: [SNAPSHOTS] });
    for (const key of ["a", "b", "c"]) await m1.put(key);
    const [, id] = /records of the members conflict.*etcdctl member remove (\w+)/.exec(await m1.refusal())!;
    await m1.start("etcd-3.6.17");
    await ctl(m1, "member", "remove", id!);
    await m1.stop("SIGTERM");
    await m1.start("quorate");
    await m1.has("before", "c");
    assert.equal((await m1.members()).length, 1);
  });

  test(
    "is refused with an updated learner that etcd 3.5 cannot promote, until it is removed",
    WITH_35,
    async (context) => {
      const [m1, m2] = [await Seat.make(context, "m1"), await Seat.make(context, "m2")];
      await m1.start("etcd-3.5.16");
      const ID = await m1.addLearner(m2.peerUrl);
      m2.cluster = [m1, m2];
      await m2.start("etcd-3.5.16", { flags: ["--initial-cluster-state=existing"] });
      const update = { ID, peerURLs: [m2.peerUrl] };
      await m1.change("MemberUpdate", [MemberUpdateRequest, MemberUpdateResponse], update);
      const promotion = repeatWhile(LEARNER_LAGS, "the promotion is in the log", () =>
        m1.change("MemberPromote", [MemberPromoteRequest, MemberPromoteResponse], { ID }),
      );
      await assert.rejects(promotion, /can only promote a learner member$/);
      const [, id] = /their URLs were updated.*etcdctl member remove (\w+)/.exec(await m1.refusal())!;
      await m1.start("etcd-3.5.16");
      await ctl(m1, "member", "remove", id!);
      await m1.start("quorate");
      await m1.put("alone");
    },
  );

  test(
    "is refused without the .snap file of etcd 3.5, and the advised restore ignores the wrong tables",
    WITH_35,
    async (context) => {
      const m1 = await restored(context, "etcd-3.5.16", "etcdctl-3.4");
      await m1.start("etcd-3.5.16", { flags: [SNAPSHOTS] });
      for (const key of ["a", "b", "c"]) await m1.put(key);
      await m1.stop("SIGTERM");
      const snap = join(m1.data, "member/snap");
      rmSync(
        join(
          snap,
          readdirSync(snap)
            .filter((name) => name.endsWith(".snap"))
            .sort()
            .at(-1)!,
        ),
      );
      assert.match(
        await m1.refusal(),
        /\.snap file.* is missing.*etcdctl snapshot save FILE.*quorate utl snapshot restore FILE/,
      );
      await m1.start("etcd-3.5.16");
      const [next, file] = [await Seat.make(context, "next"), join(m1.directory, "saved.db")];
      await ctl(m1, "snapshot", "save", file);
      assert.equal((await runQuorate(["utl", "snapshot", "restore", file, ...next.restoreFlags()])).code, 0);
      await next.start("quorate");
      await next.has("before", "c");
      assert.equal((await next.members()).length, 1);
    },
  );

  test("is refused with fewer --max-learners than the cluster has", {
    skip: without("etcd-3.6.17"),
  }, async (context) => {
    const m1 = await Seat.make(context, "m1");
    await m1.start("etcd-3.6.17", { flags: ["--max-learners=2"] });
    for (const _ of [1, 2]) await m1.addLearner(`http://127.0.0.1:${(await freePorts()).peer}`);
    assert.match(await m1.refusal(), /has 2 learners: give the same --max-learners/);
    await m1.start("quorate", { flags: ["--max-learners=2"] });
    assert.equal((await m1.members()).length, 3);
  });

  test("with --force-new-cluster removes the promoted members of etcd 3.5", WITH_35, async (context) => {
    const seats = await grown(context, "etcd-3.5.16");
    await seats[1].put("last");
    for (const seat of seats) await seat.stop();
    await seats[1].start("quorate", { flags: ["--force-new-cluster"] });
    await seats[1].has("last");
    assert.deepEqual(
      (await seats[1].members()).map(({ name }) => name),
      ["m2"],
    );
  });
});
