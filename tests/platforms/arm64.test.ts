/**
 * The arm64 archive on an x64 machine, under qemu's user emulation with Debian's arm64 libraries. Emulation shows neither
 * its speed nor the effects of arm64's weaker memory ordering.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { HashKVRequest, HashKVResponse, RangeRequest, RangeResponse } from "@quorate/api/messages";
import { isServing } from "@quorate/local-cluster/member-probes";
import { NotifySocket } from "../harness/notify-socket.ts";
import { freePorts, type Ports, ServerProcess, until } from "../harness/processes.ts";
import { unless } from "../harness/programs.ts";
import { Calls } from "../harness/rpc.ts";
import { artifact, VERSION, withoutTools } from "./harness.ts";

const LIBRARIES = "/usr/aarch64-linux-gnu/lib";
/** qemu-user-static's rule for binfmt_misc. */
const RULE = "/usr/lib/binfmt.d/qemu-aarch64.conf";
const MOUNT_BINFMT = "mount -t binfmt_misc none /proc/sys/fs/binfmt_misc";
const EMULATED_TIMEOUT_MS = 300_000;

const skip =
  (process.arch !== "x64" && "it compares with the x64 archive") ||
  withoutTools("qemu-aarch64-static", "unshare") ||
  (!existsSync(`${LIBRARIES}/libstdc++.so.6`) && "libstdc++6-arm64-cross is not installed") ||
  (!existsSync(`${LIBRARIES}/libatomic.so.1`) && "libatomic1-arm64-cross is not installed") ||
  unless(
    () => execFileSync("unshare", ["-Urm", "sh", "-c", MOUNT_BINFMT], { stdio: "pipe" }),
    "a user namespace cannot have its own binfmt_misc, which needs Linux 6.7",
  );

type Arch = "x64" | "arm64";

describe("the arm64 archive", { skip }, () => {
  let scratch: string;
  let ports: Ports;
  let server: ServerProcess | undefined;
  let calls: Calls;
  /** The value of each acknowledged key. */
  const written = new Map<string, Buffer>();
  let lastHash: number;

  const unpacked = (arch: Arch): string => join(scratch, `quorate-${VERSION}-linux-${arch}`);
  /** Returns a program that runs a command of the archive. */
  const commandOf = (arch: Arch, name: string): string =>
    arch === "x64" ? join(unpacked(arch), "bin", name) : join(scratch, name);

  before(async () => {
    scratch = mkdtempSync(join(tmpdir(), "quorate-arm64-"));
    ports = await freePorts();
    for (const arch of ["x64", "arm64"] as const) {
      const archive = join(artifact(`archive-${arch}`), `quorate-${VERSION}-linux-${arch}.tar.gz`);
      execFileSync("tar", ["xzf", archive, "-C", scratch]);
    }
    // In its own namespaces, a command finds the libraries where an arm64 machine has them, and can start arm64 programs.
    const overlay = join(scratch, "overlay");
    mkdirSync(overlay);
    symlinkSync(LIBRARIES, join(overlay, "aarch64-linux-gnu"));
    symlinkSync(`${LIBRARIES}/ld-linux-aarch64.so.1`, join(overlay, "ld-linux-aarch64.so.1"));
    const emulate = `${MOUNT_BINFMT}
      cat ${RULE} >/proc/sys/fs/binfmt_misc/register
      mount -t overlay none -o lowerdir=${overlay}:/usr/lib /usr/lib
      exec "$0" "$@"`;
    for (const name of ["quorate", "etcd"]) {
      // The default CPU has pointer authentication, which is slow to emulate.
      const script = `QEMU_CPU=neoverse-n1 exec unshare -Urm sh -ec '${emulate}' ${unpacked("arm64")}/bin/${name} "$@"`;
      writeFileSync(join(scratch, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    }
  });

  after(async () => {
    await kill();
    rmSync(scratch, { recursive: true, force: true });
  });

  async function serve(arch: Arch, environment: Record<string, string> = {}): Promise<ServerProcess> {
    const program = commandOf(arch, "etcd");
    const flags = arch === "arm64" ? [`--backup-to=${join(scratch, "backups")}`] : [];
    const started = await ServerProcess.etcd({
      program,
      directory: scratch,
      ports,
      flags,
      environment,
      waitUntilReady: false,
    });
    server = started;
    const isReady = async (): Promise<boolean> => started.hasExited || isServing(`http://${started.endpoint}`);
    await until(`${arch} serves`, isReady, EMULATED_TIMEOUT_MS);
    assert.ok(!started.hasExited, started.log);
    calls = new Calls(ports.client);
    return started;
  }

  async function kill(): Promise<void> {
    calls?.close();
    await server?.dispose();
  }

  async function hash(): Promise<number> {
    return (await calls.unary("etcdserverpb.Maintenance/HashKV", HashKVRequest, HashKVResponse, {})).hash;
  }

  async function write(prefix: string): Promise<void> {
    for (const size of [0, 1, 7, 100, 4097, 300_000]) {
      const value = randomBytes(size);
      await calls.put(`${prefix}/${size}`, value);
      written.set(`${prefix}/${size}`, value);
    }
    lastHash = await hash();
  }

  async function verify(): Promise<void> {
    const all = { key: Buffer.of(0), rangeEnd: Buffer.of(0) };
    const { kvs } = await calls.unary("etcdserverpb.KV/Range", RangeRequest, RangeResponse, all);
    assert.deepEqual(new Map(kvs.map(({ key, value }) => [Buffer.from(key).toString(), Buffer.from(value)])), written);
    assert.equal(await hash(), lastHash);
  }

  it("opens a directory that x64 wrote before a stop and before a crash, and serves it", async (t) => {
    const notified = new NotifySocket(join(scratch, "notify"));
    t.after(() => notified.close());
    for (const signal of ["SIGTERM", "SIGKILL"] as const) {
      const x64 = await serve("x64");
      await write(`x64/${signal}`);
      calls.close();
      await x64.kill(signal);
    }
    await serve("arm64", { NOTIFY_SOCKET: join(scratch, "notify") });
    await verify();

    await t.test("it calls the C library, and notifies systemd", async () => {
      await notified.untilReceived("READY=1");
    });
  });

  it("starts a worker process, which writes a backup", async () => {
    await until("a backup is made", () => server!.logged("made a backup")[0], EMULATED_TIMEOUT_MS);
  });

  it("has a command that writes", async () => {
    const args = [
      "put",
      "greeting",
      "hello",
      `--endpoints=${server!.endpoint}`,
      "--dial-timeout=60s",
      "--command-timeout=60s",
    ];
    assert.equal(
      execFileSync(commandOf("arm64", "quorate"), args, { encoding: "utf8", timeout: EMULATED_TIMEOUT_MS }),
      "OK\n",
    );
    written.set("greeting", Buffer.from("hello"));
  });

  it("leaves a directory that x64 opens, after a stop and after a crash", async () => {
    await write("arm64/SIGTERM");
    calls.close();
    assert.equal(await server!.kill("SIGTERM"), "SIGTERM");
    await serve("x64");
    await verify();
    await kill();
    await serve("arm64");
    await write("arm64/SIGKILL");
    await kill();
    await serve("x64");
    await verify();
  });
});
