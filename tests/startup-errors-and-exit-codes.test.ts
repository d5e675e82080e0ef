/**
 * Tests how the process exits: startup errors with their messages and exit codes, that a rejected start changes
 * nothing, and the handling of signals, a full disk and corrupt files.
 *
 * covers: WA-02, WA-10, WA-14, WA-17, SA-06
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import {
  chmodSync,
  closeSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  rmSync,
  statfsSync,
  statSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { WatchRequest, WatchResponse } from "@quorate/api/messages";
import { freePort } from "@quorate/local-cluster/free-ports";
import { withoutMounts } from "./harness/cluster.ts";
import {
  type CommandResult,
  freePorts,
  repeatWhile,
  runQuorate,
  ServerProcess,
  sleep,
  until,
} from "./harness/processes.ts";
import { without } from "./harness/programs.ts";
import { Calls, send } from "./harness/rpc.ts";

/** Shorter than any of a member's own shutdown timeouts, but long enough for a graceful shutdown on a busy machine. */
const SOON_MS = 20_000;

describe("the process", () => {
  const root = mkdtempSync(join(tmpdir(), "quorate-refusals-"));
  const running: Set<ServerProcess> = new Set();

  after(async () => {
    for (const server of running) await server.dispose();
    rmSync(root, { recursive: true, force: true });
  });

  async function start(options: Parameters<typeof ServerProcess.quorate>[0] = {}): Promise<ServerProcess> {
    const server = await ServerProcess.quorate(options);
    running.add(server);
    return server;
  }

  /** Flags for a member of its own, in `directory`/data. */
  async function flags(directory: string): Promise<string[]> {
    const client = `http://127.0.0.1:${await freePort()}`;
    const peer = `http://127.0.0.1:${await freePort()}`;
    return [
      `--data-dir=${directory}/data`,
      `--listen-client-urls=${client}`,
      `--advertise-client-urls=${client}`,
      `--listen-peer-urls=${peer}`,
      `--initial-advertise-peer-urls=${peer}`,
      `--initial-cluster=default=${peer}`,
    ];
  }

  async function serve(args: readonly string[], environment: Record<string, string> = {}): Promise<CommandResult> {
    return runQuorate(["serve", ...args], { environment, cwd: root });
  }

  /** Asserts that startup failed with exit code 1, and returns the `error` field of the last log line. */
  function reasonOf(end: CommandResult, message?: string): string {
    assert.equal(end.code, 1, end.stderr);
    const line = JSON.parse(end.stderr.trimEnd().split("\n").at(-1)!) as { msg: string; error: string; level: string };
    if (message === undefined) assert.match(line.msg, /^cannot start: /);
    else assert.equal(line.msg, message);
    assert.equal(line.level, message === undefined ? "fatal" : "warn");
    assert.ok(!line.error.includes("\n"), "one line");
    return line.error;
  }

  describe("--print-config", () => {
    it("prints the effective configuration, exits 0, and changes nothing", async () => {
      const directory = mkdtempSync(join(root, "printed-"));
      const log = `--log-outputs=${directory}/log`;
      const { code, stdout, stderr } = await serve([...(await flags(directory)), log, "--print-config"], {
        ETCD_NAME: "default",
      });
      assert.deepEqual([code, stderr, readdirSync(directory)], [0, "", []]);
      rmSync(directory, { recursive: true });
      assert.match(stdout, /^name: "default" # ETCD_NAME\ndata-dir: ".*\/data" # flag\n/m);
      assert.match(stdout, /^# heartbeat-interval: 100$/m);
    });

    it("rejects the same settings as a real start, with the same messages", async () => {
      const args = ["--heartbeat-interval=0"];
      const reason = reasonOf(await serve([...args, "--print-config"]), "failed to verify flags");
      assert.equal(reason, reasonOf(await serve(args), "failed to verify flags"));
    });
  });

  describe("bad arguments", () => {
    it("an unknown flag exits 2 with etcd's message and the usage", async () => {
      const { code, stderr } = await serve(["--no-such-flag"]);
      assert.equal(code, 2);
      assert.match(stderr, /^flag provided but not defined: -no-such-flag\nUsage:\n/);
    });

    it("a value that cannot be parsed exits 2", async () => {
      for (const [args, complaint] of [
        [["--heartbeat-interval=soon"], 'invalid value "soon" for flag -heartbeat-interval: parse error'],
        [["--pre-vote=maybe"], 'invalid boolean value "maybe" for -pre-vote: parse error'],
        [["--initial-cluster-state=old"], 'invalid value "old" for flag -initial-cluster-state: invalid value'],
        [["--grpc-keepalive-timeout=5 s"], 'invalid value "5 s" for flag -grpc-keepalive-timeout: parse error'],
        [["--data-dir"], "flag needs an argument: -data-dir"],
      ] as const) {
        const { code, stderr } = await serve(args);
        assert.equal(code, 2, args.join(" "));
        assert.equal(stderr.split("\n")[0], complaint);
      }
    });

    it("a stray argument exits 1", async () => {
      assert.equal(reasonOf(await serve(["stray"]), "failed to verify flags"), '"stray" is not a valid flag');
    });

    it("contradictory flags exit 1 with etcd's message", async () => {
      const refused = async (...args: string[]): Promise<string> =>
        reasonOf(await serve(args), "failed to verify flags");
      assert.equal(
        await refused("--listen-client-urls=http://127.0.0.1:1"),
        "--advertise-client-urls is required when --listen-client-urls is set explicitly",
      );
      assert.equal(
        await refused("--heartbeat-interval=100", "--election-timeout=200"),
        "--election-timeout[200ms] should be at least as 5 times as --heartbeat-interval[100ms]",
      );
      assert.equal(
        await refused("--listen-peer-urls=http://example.com:2380"),
        "expected IP in URL for binding (http://example.com:2380)",
      );
      assert.match(
        await refused("--listen-client-urls=https://127.0.0.1:1", "--advertise-client-urls=https://127.0.0.1:1"),
        /^TLS key\/cert \(--cert-file, --key-file\) must be provided for client url https:\/\/127\.0\.0\.1:1 with HTTPS scheme$/,
      );
    });

    it("a flag that has no effect in Quorate is accepted with one warning", async () => {
      const server = await start({ flags: ["--memory-mlock"] });
      const warnings = server.log.split("\n").filter((line) => line.includes('"level":"warn"'));
      assert.equal(warnings.filter((line) => line.includes("--memory-mlock has no effect")).length, 1);
      await server.kill("SIGKILL");
    });

    it("a setting both as flag and in the environment exits 1 and names the variable", async () => {
      const { code, stderr } = await serve(["--name=a"], { ETCD_NAME: "b" });
      assert.equal(code, 1);
      const line = JSON.parse(stderr.trimEnd().split("\n").at(-1)!) as Record<string, string>;
      assert.equal(line.level, "fatal");
      assert.match(line.msg!, /^conflicting environment variable is shadowed by corresponding command-line flag/);
      assert.equal(line["environment-variable"], "ETCD_NAME");
    });

    it("an invalid environment variable exits 1", async () => {
      const { code, stderr } = await serve([], { ETCD_SNAPSHOT_COUNT: "many" });
      assert.equal(code, 1);
      assert.match(stderr, /invalid value for ETCD_SNAPSHOT_COUNT: parse error/);
    });

    it("a Node that is too old exits 1 and says which it needs", async () => {
      const older = 'Object.defineProperty(process.versions, "node", { value: "26.8.2" })';
      const { code, stderr } = await runQuorate(["help"], {
        environment: { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(older)}` },
      });
      assert.equal(code, 1);
      assert.match(stderr, /^quorate: needs Node 26\.9 or newer; this is v\S+\n$/);
    });

    it("an unknown subcommand exits 2 and names the likely one", async () => {
      const { code, stderr } = await runQuorate(["sevre"]);
      assert.equal(code, 2);
      assert.equal(stderr, 'quorate: unknown command "sevre"; did you mean "quorate serve"?\n');
    });
  });

  describe("help and version", () => {
    it("--help exits 0, usage on standard error and every flag on standard output", async () => {
      const { code, stdout, stderr } = await serve(["--help"]);
      assert.equal(code, 0);
      assert.match(stderr, /^Usage:/);
      for (const flag of ["data-dir", "listen-client-urls", "cert-file", "config-file"]) {
        assert.ok(stdout.includes(`--${flag} `), flag);
      }
    });

    it("--version names etcd's version and our own", async () => {
      const { code, stdout } = await serve(["--version"]);
      assert.equal(code, 0);
      const lines = stdout.trimEnd().split("\n");
      assert.equal(lines[0], "etcd Version: 3.7.5");
      assert.deepEqual(
        lines.map((line) => line.split(": ")[0]),
        ["etcd Version", "Git SHA", "Go Version", "Go OS/Arch", "Quorate Version"],
      );
    });

    it("neither leaves anything behind", () => {
      assert.deepEqual(
        readdirSync(root).filter((name) => name !== "small"),
        [],
      );
    });
  });

  describe("where settings come from", () => {
    it("ETCD_* variables configure it and are logged, unknown ones are warned of", async () => {
      const client = await freePort();
      const peer = await freePort();
      const server = await start({
        ports: { client, peer },
        environment: { ETCD_MAX_TXN_OPS: "3", ETCD_NO_SUCH: "1" },
      });
      assert.match(server.log, /"recognized and used environment variable","variable-name":"ETCD_MAX_TXN_OPS"/);
      assert.match(server.log, /"unrecognized environment variable","environment-variable":"ETCD_NO_SUCH=\(hidden\)"/);
      await server.kill("SIGTERM");
    });

    it("a configuration file replaces flags and variables", async () => {
      const client = `http://127.0.0.1:${await freePort()}`;
      const peer = `http://127.0.0.1:${await freePort()}`;
      const file = join(root, "config.yaml");
      const directory = join(root, "by-file");
      writeFileSync(
        file,
        `name: filed\ndata-dir: ${directory}\nlisten-client-urls: ${client}\nadvertise-client-urls: ${client}\n` +
          `listen-peer-urls: ${peer}\ninitial-advertise-peer-urls: ${peer}\ninitial-cluster: filed=${peer}\n` +
          "grpc-keepalive-interval: 7200000000000\nlog-outputs: [stderr]\nno-such-key: 1\n",
      );
      const server = await start({
        ports: { client: Number(new URL(client).port), peer: Number(new URL(peer).port) },
        flags: [`--config-file=${file}`, "--name=ignored"],
        environment: { ETCD_NAME: "ignored-too" },
      });
      assert.match(server.log, /"name":"filed"/);
      assert.ok(existsSync(join(directory, "member/wal")));
      assert.deepEqual(readdirSync(server.directory), [], "the flag --data-dir was ignored");
      await server.kill("SIGTERM");
    });

    it("a configuration file that is missing, not YAML or wrong exits 1", async () => {
      const file = join(root, "bad.yaml");
      assert.match(
        reasonOf(await serve([`--config-file=${root}/none.yaml`]), "failed to verify flags"),
        /cannot read configuration file: ENOENT/,
      );
      writeFileSync(file, "name: [unclosed\n");
      assert.match(reasonOf(await serve([`--config-file=${file}`]), "failed to verify flags"), /configuration file/);
      writeFileSync(file, "grpc-keepalive-interval: 2h\n");
      assert.match(
        reasonOf(await serve([`--config-file=${file}`]), "failed to verify flags"),
        /grpc-keepalive-interval must be an integer of nanoseconds/,
      );
      writeFileSync(file, "listen-client-urls: ftp://127.0.0.1:1\n");
      assert.match((await serve([`--config-file=${file}`])).stderr, /unexpected error setting up listen-client-urls/);
    });
  });

  describe("data directories it must not use", () => {
    it("an unwritable path is named in the error", async () => {
      const file = join(root, "a-file");
      writeFileSync(file, "");
      assert.match(
        reasonOf(await serve(await flags(file))),
        new RegExp(`^cannot .*${file}/data|ENOTDIR.*${file}/data`),
      );
      // Not even root may make directories here.
      assert.match(reasonOf(await serve(await flags("/proc"))), /\/proc\/data/);
      assert.equal(statSync(file).size, 0);
    });

    it("a directory in use is rejected with the other process's ID, and that process is unaffected", async () => {
      const server = await start();
      const calls = new Calls(server.ports.client);
      await calls.put("a", "1");
      const reason = reasonOf(await serve(await flags(server.directory)));
      assert.match(reason, new RegExp(`data/member: it is in use by process ${server.pid}$`));
      assert.equal(await calls.get("a"), "1");
      await calls.put("a", "2");
      calls.close();
      await server.kill("SIGKILL");
      const again = await start({ directory: server.directory, ports: server.ports });
      const reader = new Calls(again.ports.client);
      assert.equal(await reader.get("a"), "2");
      reader.close();
      await again.kill("SIGTERM");
    });

    it("etcd's own directory is rejected and left untouched", { skip: without("etcd") }, async () => {
      const etcd = await ServerProcess.etcd();
      const calls = new Calls(etcd.ports.client);
      await calls.put("a", "1");
      calls.close();
      await etcd.kill("SIGTERM");
      const before = digest(join(etcd.directory, "data"));
      const reason = reasonOf(await serve(await flags(etcd.directory)));
      assert.match(reason, /is the data directory of an etcd member: it was not touched/);
      assert.deepEqual(digest(join(etcd.directory, "data")), before);
      await etcd.dispose();
    });

    it("a directory whose database has another version is rejected and left untouched", async () => {
      const server = await start();
      await server.kill("SIGTERM");
      const member = join(server.directory, "data/member");
      const version = join(member, "db/version");
      const own = readFileSync(version);
      writeFileSync(version, own.toString().replace(/\d+/, "99"));
      const before = digest(member);
      const reason = reasonOf(await serve(await flags(server.directory)));
      assert.match(reason, /has format "quorate-storage 99"; this program reads "quorate-storage 2"/);
      assert.deepEqual(digest(member), before);
      writeFileSync(version, own);
    });

    it("a directory that contains unrelated files is still used", async () => {
      const directory = join(root, "strangers");
      mkdirSync(join(directory, "data/lost+found"), { recursive: true });
      writeFileSync(join(directory, "data/note.txt"), "hello");
      const server = await start({ directory });
      await server.kill("SIGTERM");
      assert.equal(readFileSync(join(directory, "data/note.txt"), "utf8"), "hello");
    });

    it("a world-accessible directory keeps its mode, and new files in it are private", async () => {
      const open = join(root, "open");
      mkdirSync(join(open, "data"), { recursive: true, mode: 0o777 });
      chmodSync(join(open, "data"), 0o777);
      const server = await start({ directory: open });
      assert.equal(statSync(join(server.directory, "data")).mode & 0o777, 0o777);
      assert.equal(statSync(join(server.directory, "data/member")).mode & 0o777, 0o700);
      await server.kill("SIGTERM");
    });
  });

  describe("corrupt WALs", () => {
    let server: ServerProcess;
    let wal: string;

    before(async () => {
      server = await start();
      const calls = new Calls(server.ports.client);
      for (let i = 0; i < 50; i++) await calls.put(`k${i}`, "x".repeat(2000));
      calls.close();
      await server.kill("SIGKILL");
      const directory = join(server.directory, "data/member/wal");
      wal = join(
        directory,
        readdirSync(directory)
          .filter((name) => name.endsWith(".wal"))
          .sort()[0]!,
      );
    });

    it("a flipped byte in the middle is refused with file and offset, and nothing is changed", async () => {
      const at = 30_000;
      const byte = readAt(wal, at, 1)[0]!;
      writeAt(wal, at, Buffer.from([byte ^ 0x40]));
      const before = digest(join(server.directory, "data/member/wal"));
      const reason = reasonOf(await serve(await flags(server.directory)));
      assert.match(reason, new RegExp(`^log is corrupt: ${wal} at offset \\d+: `));
      assert.deepEqual(digest(join(server.directory, "data/member/wal")), before);
      writeAt(wal, at, Buffer.from([byte]));
    });

    it("a zeroed range in the middle is rejected, not mistaken for the end of the WAL", async () => {
      const at = 20_480;
      const bytes = readAt(wal, at, 8192);
      writeAt(wal, at, Buffer.alloc(8192));
      const reason = reasonOf(await serve(await flags(server.directory)));
      assert.match(reason, new RegExp(`^log is corrupt: ${wal} at offset \\d+: `));
      writeAt(wal, at, bytes);
    });

    it("once repaired, the member starts with every acknowledged write", async () => {
      const again = await start({ directory: server.directory, ports: server.ports });
      const calls = new Calls(again.ports.client);
      for (let i = 0; i < 50; i++) assert.equal((await calls.get(`k${i}`))?.length, 2000, `k${i}`);
      calls.close();
      await again.kill("SIGTERM");
    });
  });

  describe("ports in use", () => {
    it("are refused with the address, before anything is served", async () => {
      const other = createServer();
      await new Promise<void>((resolve) => other.listen(0, "127.0.0.1", resolve));
      const { port } = other.address() as { port: number };
      const args = (await flags(join(root, "port"))).map((flag) =>
        flag.startsWith("--listen-client-urls") ? `--listen-client-urls=http://127.0.0.1:${port}` : flag,
      );
      const reason = reasonOf(await serve(args));
      assert.equal(reason, `listen tcp 127.0.0.1:${port}: bind: address already in use`);
      assert.ok(!existsSync(join(root, "port")), "the data directory was not touched");
      other.close();
    });

    it("an address that this machine does not have is rejected too", async () => {
      const args = (await flags(join(root, "port"))).map((flag) =>
        flag.startsWith("--listen-client-urls") ? "--listen-client-urls=http://192.0.2.1:2379" : flag,
      );
      assert.equal(reasonOf(await serve(args)), "listen tcp 192.0.2.1:2379: bind: cannot assign requested address");
    });
  });

  describe("signals", () => {
    it("SIGTERM and SIGINT terminate it with that signal, even with open watches, and lose nothing", async () => {
      for (const signal of ["SIGTERM", "SIGINT"] as const) {
        const server = await start();
        const calls = new Calls(server.ports.client);
        const ended: unknown[] = [];
        for (let i = 0; i < 20; i++) {
          const call = calls.stream(
            "etcdserverpb.Watch/Watch",
            WatchResponse,
            () => {},
            (error) => ended.push(error),
          );
          send(call, WatchRequest, { createRequest: { key: Buffer.from("a") } });
        }
        await calls.put("a", signal);
        const startedMs = Date.now();
        assert.equal(await server.kill(signal), signal);
        assert.ok(Date.now() - startedMs < SOON_MS, `took ${Date.now() - startedMs} ms`);
        await until("every watch is told", () => ended.length === 20);
        calls.close();
        const again = await start({ directory: server.directory, ports: server.ports });
        const reader = new Calls(again.ports.client);
        assert.equal(await reader.get("a"), signal);
        reader.close();
        await again.kill("SIGKILL");
      }
    });

    it("SIGTERM at any moment of startup terminates it too", async () => {
      const directory = join(root, "early");
      mkdirSync(directory);
      const ports = await freePorts();
      for (const delayMs of [0, 60, 120, 180, 240, 300]) {
        const server = await start({ directory, ports, waitUntilReady: false });
        await sleep(delayMs);
        const startedMs = Date.now();
        assert.equal(await server.kill("SIGTERM"), "SIGTERM", `after ${delayMs} ms`);
        assert.ok(Date.now() - startedMs < SOON_MS, `after ${delayMs} ms it took ${Date.now() - startedMs} ms`);
      }
    });

    it("it logs that it is ready, and why it stops", async () => {
      const server = await start();
      await server.kill("SIGTERM");
      assert.match(server.log, /"msg":"ready to serve client requests"/);
      assert.match(server.log, /"msg":"received signal; shutting down","signal":"terminated"/);
      for (const line of server.log.trimEnd().split("\n")) {
        const { level, ts, msg } = JSON.parse(line) as Record<string, string>;
        assert.ok(["debug", "info", "warn"].includes(level!), line);
        assert.match(ts!, /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z$/);
        assert.ok(msg !== undefined);
      }
    });
  });

  describe("a full disk", () => {
    const mount = join(root, "small");
    const skip = withoutMounts();
    if (skip === false) mountSmall(mount, "192m");
    after(() => {
      if (skip === false) execFileSync("umount", ["-l", mount]);
    });

    it("raises the alarm, lets the member start again, and loses nothing", { skip }, async () => {
      const server = await start({ directory: mount });
      const acknowledged: string[] = [];
      const value = randomBytes(375_000).toString("base64");
      const calls = new Calls(server.ports.client);
      fillExcept(mount, 24 * 1024 * 1024);
      for (let i = 0; ; i++) {
        assert.ok(i < 1000, "the disk never filled");
        try {
          await calls.put(`full/${i}`, value);
          acknowledged.push(`full/${i}`);
        } catch (error) {
          assert.match(String(error), /database space exceeded/);
          break;
        }
      }
      calls.close();
      await server.kill("SIGKILL");

      const again = await start({ directory: mount, ports: server.ports });
      const reader = new Calls(again.ports.client);
      for (const key of acknowledged) assert.equal((await reader.get(key))?.length, value.length, key);
      rmSync(join(mount, "ballast"));
      await repeatWhile(/database space exceeded/, "the alarm has ended", () => reader.put("after", "1"));
      reader.close();
      await again.kill("SIGTERM");
    });

    it("that leaves no space for a WAL is named, with what to do", { skip }, async () => {
      fillExcept(mount, 2 * 1024 * 1024);
      const { code, stderr } = await runQuorate(["serve", ...(await flags(join(mount, "new")))]);
      assert.equal(code, 1);
      assert.match(stderr, /cannot start: no space left.*Free 20 MB and 16 inodes for .*new/);
    });
  });
});

/**
 * Returns the names and contents of all files in a directory, except the lock, which even a rejected start takes and
 * releases.
 */
function digest(directory: string): Record<string, string> {
  const found: Record<string, string> = {};
  for (const entry of readdirSync(directory, { recursive: true, withFileTypes: true })) {
    // Skip lock files, which are transient.
    if (!entry.isFile() || /^(db-lock$|lock|\.in-use$)/.test(entry.name)) continue;
    const path = join(entry.parentPath, entry.name);
    found[path] = createHash("sha256").update(readFileSync(path)).digest("hex");
  }
  return found;
}

function readAt(path: string, at: number, length: number): Buffer {
  const file = openSync(path, "r");
  const bytes = Buffer.alloc(length);
  readSync(file, bytes, 0, length, at);
  closeSync(file);
  return bytes;
}

function writeAt(path: string, at: number, bytes: Buffer): void {
  const file = openSync(path, "r+");
  writeSync(file, bytes, 0, bytes.length, at);
  closeSync(file);
}

/** Makes a small file system of its own. */
function mountSmall(directory: string, size: string): void {
  mkdirSync(directory);
  execFileSync("mount", ["-t", "tmpfs", "-o", `size=${size}`, "tmpfs", directory], { stdio: "pipe" });
}

/** Leaves `spareBytes` free. */
function fillExcept(directory: string, spareBytes: number): void {
  const { bavail, bsize } = statfsSync(directory);
  writeFileSync(join(directory, "ballast"), Buffer.alloc(bavail * bsize - spareBytes));
}
