/** A member starts on etcd's own data directory, and etcd starts on it again after one command. Both programs are real processes. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import {
  chownSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statfsSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, type TestContext, test } from "node:test";
import { exportEtcd, exportInPlace } from "@quorate/host/offline-tools";
import { FENCE_NAME } from "@quorate/lifecycle";
import { silentLog } from "@quorate/platform";
import {
  freePorts,
  MAIN,
  NODE,
  type Ports,
  RunningCommand,
  runQuorate,
  ServerProcess,
  type StartOptions,
  until,
} from "./harness/processes.ts";
import { pathOf, unless, without } from "./harness/programs.ts";
import { Calls } from "./harness/rpc.ts";

const SOON_ELECTED = ["--heartbeat-interval=10", "--election-timeout=100"];

/** One member's directory, ports and flags, for either program. */
class Machine {
  readonly directory: string = mkdtempSync(join(tmpdir(), "start-on-etcd-"));
  readonly data: string = join(this.directory, "data");
  readonly flags: string[] = [...SOON_ELECTED];
  readonly ports: Ports;
  readonly #started: ServerProcess[] = [];
  readonly #mounts: string[] = [];

  private constructor(ports: Ports) {
    this.ports = ports;
  }

  static async make(context: TestContext): Promise<Machine> {
    const machine = new Machine(await freePorts());
    context.after(async () => {
      for (const server of machine.#started) await server.dispose();
      for (const path of machine.#mounts.reverse()) execFileSync("umount", [path]);
      rmSync(machine.directory, { recursive: true });
    });
    return machine;
  }

  mount(path: string): void {
    mkdirSync(path, { recursive: true });
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=400m,mode=700", "tmpfs", path]);
    this.#mounts.push(path);
  }

  async start(program: "etcd" | "quorate", options: StartOptions = {}): Promise<ServerProcess> {
    const { directory, ports } = this;
    const flags = [...this.flags, ...(options.flags ?? [])];
    const server = await ServerProcess[program]({ directory, ports, ...options, flags });
    this.#started.push(server);
    return server;
  }

  /** Starts the program, checks that it has the keys in `expected`, adds `key`, and kills it. */
  async run(
    program: "etcd" | "quorate",
    expected: readonly string[],
    key: string,
    options?: StartOptions,
  ): Promise<ServerProcess> {
    const server = await this.start(program, options);
    const calls = new Calls(this.ports.client);
    for (const each of expected) assert.equal(await calls.get(each), each);
    await calls.put(key, key);
    calls.close();
    await server.kill("SIGKILL");
    return server;
  }

  /** Returns the log output of a start that must fail. */
  async refusal(program: "etcd" | "quorate", options: StartOptions = {}): Promise<string> {
    const server = await this.start(program, { ...options, waitUntilReady: false });
    await until("the start fails", () => server.hasExited);
    assert.doesNotMatch(server.log, /ready to serve client requests/);
    return server.log;
  }

  async goBack(...flags: string[]): Promise<void> {
    const { code, stderr } = await runQuorate(["utl", "export-etcd", "--in-place", this.data, ...flags]);
    assert.equal(code, 0, stderr);
  }

  /** The names in the data directory, with a hash of each file's first megabyte. */
  contents(): string[] {
    return readdirSync(this.data, { recursive: true })
      .map((name) => join(this.data, String(name)))
      .map((path) => (statSync(path).isFile() ? `${path} ${hashOf(path)}` : path));
  }
}

function hashOf(path: string): string {
  return createHash("sha1").update(readFileSync(path).subarray(0, 1e6)).digest("hex");
}

function withoutMounts(): string | false {
  const path = mkdtempSync(join(tmpdir(), "mount-"));
  const mount = 'mount -t tmpfs tmpfs "$0" && umount "$0"';
  const reason = unless(() => void execFileSync("sh", ["-c", mount, path], { stdio: "ignore" }), "mount a tmpfs");
  rmSync(path, { recursive: true });
  return reason;
}

const IMPORT: StartOptions = { flags: ["--import-etcd"] };

describe("a start on etcd's data directory", { skip: without("etcd 3.7", "etcdutl"), concurrency: 2 }, () => {
  test("requires consent, keeps etcd off the stale files, and converts back with the later writes", async (context) => {
    const machine = await Machine.make(context);
    const running = await machine.start("etcd");
    assert.match(await machine.refusal("quorate", IMPORT), /an etcd is running on it, stop it first/);
    assert.deepEqual(readdirSync(join(machine.data, "member")), ["snap", "wal"]);
    await running.kill("SIGKILL");
    await machine.run("etcd", [], "a");
    const before = machine.contents();
    assert.match(await machine.refusal("quorate"), /it was not touched; start with --import-etcd/);
    assert.deepEqual(machine.contents(), before);

    mkdirSync(join(machine.data, "member/db"));
    writeFileSync(join(machine.data, "member/db/leftover"), "");
    const [, leftover] = /also data of Quorate.*? move (\S+) to a safe/.exec(await machine.refusal("quorate", IMPORT))!;
    renameSync(leftover!, join(machine.directory, "leftover"));

    const link = join(machine.directory, "etcd");
    symlinkSync(MAIN, link);
    const converted = await machine.run("quorate", ["a"], "b", { main: link });
    const { aside } = converted.logged(
      "converted etcd's data directory; etcd's files were moved aside, and can be deleted",
    )[0]!;
    await machine.refusal("etcd");
    await machine.refusal("etcd", { flags: [`--data-dir=${aside}`] });
    assert.match(
      await machine.refusal("quorate", { flags: [`--data-dir=${aside}`, "--import-etcd"] }),
      /lack all later writes/,
    );

    const isRoot = process.geteuid!() === 0;
    if (isRoot) chownSync(join(machine.data, "member"), 2379, 2379);
    await machine.goBack();
    if (isRoot) assert.equal(statSync(join(machine.data, "member/snap/db")).uid, 2379);
    await machine.goBack();
    await machine.run("etcd", ["a", "b"], "c");
  });

  test("converts a directory restored by etcdutl, with its --wal-dir, when enabled by an environment variable", async (context) => {
    const machine = await Machine.make(context);
    const etcd = await machine.start("etcd");
    const [snapshot, wal] = [join(machine.directory, "snapshot.db"), `--wal-dir=${machine.directory}/wal`];
    for (const words of [
      ["put", "a", "a"],
      ["snapshot", "save", snapshot],
    ]) {
      assert.equal((await runQuorate(["ctl", `--endpoints=${etcd.endpoint}`, ...words])).code, 0);
    }
    await etcd.kill("SIGKILL");
    rmSync(machine.data, { recursive: true });
    const peerUrl = `http://127.0.0.1:${machine.ports.peer}`;
    const seat = [`--initial-cluster=default=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`];
    execFileSync(pathOf("etcdutl"), ["snapshot", "restore", snapshot, `--data-dir=${machine.data}`, wal, ...seat], {
      stdio: "ignore",
    });
    assert.match(await machine.refusal("quorate", IMPORT), /give the same --wal-dir as etcd had/);
    machine.flags.push(wal);
    await machine.run("quorate", ["a"], "b", { environment: { ETCD_IMPORT_ETCD: "true" } });
    await machine.refusal("etcd");
    await machine.goBack(wal);
    await machine.run("etcd", ["a", "b"], "c");
  });

  test("discards the output of an interrupted conversion, when started with a configuration file and a link named etcd", async (context) => {
    const machine = await Machine.make(context);
    await machine.run("etcd", [], "a");
    mkdirSync(join(machine.data, "member/conversion/built/db"), { recursive: true });
    mkdirSync(join(machine.data, "member/wal", FENCE_NAME));
    await machine.refusal("etcd");
    const [file, link] = [join(machine.directory, "etcd.yaml"), join(machine.directory, "etcd")];
    const clientUrl = `http://127.0.0.1:${machine.ports.client}`;
    const settings = {
      "data-dir": machine.data,
      "listen-client-urls": clientUrl,
      "advertise-client-urls": clientUrl,
      "listen-peer-urls": `http://127.0.0.1:${machine.ports.peer}`,
    };
    writeFileSync(file, JSON.stringify({ ...settings, "import-etcd": false }));
    symlinkSync(MAIN, link);
    using refused = new RunningCommand(NODE, [link, `--config-file=${file}`]);
    assert.match((await refused.end()).stderr, /start with --import-etcd/);
    writeFileSync(file, JSON.stringify({ ...settings, "import-etcd": true }));
    await machine.run("quorate", ["a"], "b", { flags: [`--config-file=${file}`] });
  });

  test("changes nothing on a full volume, and works on mount points", { skip: withoutMounts() }, async (context) => {
    const machine = await Machine.make(context);
    machine.mount(machine.data);
    const etcd = await machine.start("etcd");
    const calls = new Calls(machine.ports.client);
    await calls.put("a", "a");
    for (let i = 0; i < 4; i++) await calls.put(`large${i}`, randomBytes(1e6));
    calls.close();
    await etcd.kill("SIGTERM");
    const before = machine.contents();
    const { blocks, bfree, bsize } = statfsSync(machine.data);
    for (const freeBytes of [2e6, 15e6]) {
      execFileSync("mount", ["-o", `remount,size=${(blocks - bfree) * bsize + freeBytes}`, machine.data]);
      assert.match(await machine.refusal("quorate", IMPORT), /too little space to convert .* Nothing was changed/);
      assert.deepEqual(machine.contents(), before);
    }
    execFileSync("mount", ["-o", "remount,size=400m", machine.data]);
    const wal = join(machine.data, "member/wal");
    execFileSync("mv", [wal, join(machine.directory, "wal")]);
    machine.mount(wal);
    execFileSync("cp", ["-a", `${machine.directory}/wal/.`, wal]);
    await machine.run("quorate", ["a"], "b", IMPORT);
    await machine.goBack();
    await machine.run("etcd", ["a", "b"], "c");
  });

  test("answers probes on the client port meanwhile", async (context) => {
    const machine = await Machine.make(context);
    await machine.run("etcd", [], "a");
    // Every thread but the main one waits for the file, so the conversion lasts until the probes have been answered.
    const gate = join(machine.directory, "gate");
    const preload = join(machine.directory, "hold.cjs");
    writeFileSync(
      preload,
      `if (!require("node:worker_threads").isMainThread) while (!require("node:fs").existsSync(${JSON.stringify(gate)})) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);`,
    );
    const environment = { NODE_OPTIONS: `--require=${preload}` };
    const server = await machine.start("quorate", { ...IMPORT, environment, waitUntilReady: false });
    await until("the conversion has begun", () => server.log.includes("converting etcd's data directory in place"));
    const statusOf = async (path: string): Promise<number> => (await fetch(`http://${server.endpoint}${path}`)).status;
    assert.deepEqual([await statusOf("/livez"), await statusOf("/readyz")], [200, 503]);
    assert.equal(existsSync(join(machine.data, "member/conversion")), false, "no step runs on the event loop");
    writeFileSync(gate, "");
    await server.untilReady();
  });
});

test("no copy for etcd is made of a member with a stale history", async (context) => {
  const machine = await Machine.make(context);
  await machine.run("quorate", [], "a");
  const to = join(machine.directory, "for-etcd");
  for (const name of [
    "member/superseded",
    "member/diverged",
    "member/forgetful",
    "member/removed",
    "member.restored",
  ]) {
    writeFileSync(join(machine.data, name), "");
    await assert.rejects(exportEtcd({ from: machine.data, to, log: silentLog }), /cannot run as it is/, name);
    assert.equal(existsSync(to), false);
    rmSync(join(machine.data, name));
  }
  await exportEtcd({ from: machine.data, to, log: silentLog });
});

for (const marker of ["superseded", "diverged"]) {
  test(`the export to etcd rejects a member that is ${marker} while the command waits for it`, async (context) => {
    const machine = await Machine.make(context);
    const member = await machine.start("quorate");
    // The call inspects the directory before it returns.
    const exported = exportInPlace({ dataDirectory: machine.data, timeoutMs: 0, log: silentLog });
    const refused = assert.rejects(exported, /cannot run as it is/);
    writeFileSync(join(machine.data, "member", marker), "");
    await member.kill("SIGKILL");
    await refused;
    assert.equal(existsSync(join(machine.data, "member/snap/db")), false);
  });
}

test("etcd starts on the directory after a downgrade to 3.6", { skip: without("etcd 3.6") }, async (context) => {
  const machine = await Machine.make(context);
  await machine.run("etcd", [], "a");
  await machine.run("quorate", ["a"], "b", IMPORT);
  const member = await machine.start("quorate");
  const hasStorageVersion = async (version: string): Promise<boolean> =>
    (await (await fetch(`http://${member.endpoint}/version`)).text()).includes(`"storage":"${version}"`);
  await until("the version has risen", () => hasStorageVersion("3.7.0"));
  assert.equal((await runQuorate(["ctl", `--endpoints=${member.endpoint}`, "downgrade", "enable", "3.6"])).code, 0);
  await until("the version is lowered", () => hasStorageVersion("3.6.0"));
  await member.kill("SIGTERM");
  await machine.goBack();
  await machine.run("etcd", ["a", "b"], "c");
});
