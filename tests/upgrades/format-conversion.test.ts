/**
 * Tests the first start on a format 1 data directory, with real processes. ../stored-data.test.ts checks the converted
 * data, and packages/host/src/storage/legacy-format tests power failures at every step.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import {
  chmodSync,
  chownSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  watch,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { HashKVRequest, HashKVResponse } from "@quorate/api/messages";
import { freePort } from "@quorate/local-cluster/free-ports";
import { withoutMounts } from "../harness/cluster.ts";
import { NotifySocket } from "../harness/notify-socket.ts";
import { runQuorate, ServerProcess, type StartOptions, until } from "../harness/processes.ts";
import { Calls } from "../harness/rpc.ts";
import { unpackFolder } from "../stored-data/packed-folder.ts";
import { filesIn } from "./file-hashes.ts";
import { FIRST_RELEASE, release, withoutReleases } from "./release-builder.ts";

/** A build from before the first release. */
const EARLY = "3edacfa7";
const VALUE_COUNT = 40;

describe("a directory of format 1", { skip: withoutReleases(EARLY, FIRST_RELEASE), timeout: 300_000 }, () => {
  const root = mkdtempSync(join(tmpdir(), "quorate-conversion-"));
  const original = join(root, "original");
  let originalHash = "";
  after(() => rmSync(root, { recursive: true, force: true }));

  before(async () => {
    originalHash = await hashAfter({ main: release(FIRST_RELEASE), directory: original }, async (calls) => {
      for (let i = 0; i < VALUE_COUNT; i++) await calls.put(`key/${i}`, randomBytes(1_000_000));
    });
  });

  function copy(name: string): { directory: string; database: string } {
    const directory = join(root, name);
    cpSync(original, directory, { recursive: true });
    return { directory, database: join(directory, "data/member/db") };
  }

  it("remains usable by the earlier release after kill -9 mid-conversion, and is then converted with that release's new writes", async () => {
    const { directory, database } = copy("killed");
    const server = await ServerProcess.quorate({ directory, waitUntilReady: false });
    const watcher = watch(database, (_, name) => name?.endsWith(".rev") && void server.kill("SIGKILL"));
    await server.ended().finally(() => watcher.close());
    assert.equal(readFileSync(join(database, "version"), "utf8"), "quorate-storage 1\n");
    const added = await hashAfter({ main: release(FIRST_RELEASE), directory }, async (calls) => {
      assert.equal(await hashOf(calls), originalHash);
      await calls.put("added", "later");
    });
    assert.equal(await hashAfter({ directory }), added);
    assert.deepEqual(
      readdirSync(database).filter((name) => !name.endsWith(".rev")),
      ["manifest", "version"],
    );
  });

  it("is converted while systemd and probes are answered, and keeps its key index", async () => {
    const { directory } = copy("watched");
    assert.ok(existsSync(join(directory, "data/member/index")));
    const address = join(root, "notify");
    const manager = new NotifySocket(address);
    const metrics = `http://127.0.0.1:${await freePort()}`;
    const options = { environment: { NOTIFY_SOCKET: address }, flags: [`--listen-metrics-urls=${metrics}`] };
    const server = await ServerProcess.quorate({ ...options, directory, waitUntilReady: false });
    try {
      await manager.untilReceived("EXTEND_TIMEOUT_USEC=60000000");
      assert.equal((await fetch(`${metrics}/livez`)).status, 200);
      await manager.untilReceived("READY=1");
      assert.equal((await fetch(`${metrics}/readyz`)).status, 200);
      assert.match(manager.messages.join("\n"), /^STATUS=converting the database .* left$/m);
      await until("the log has come", () => server.log.includes("ready to serve"));
      assert.match(server.log, /"space-needed-at-most":"40\.\d MB".*"time-expected":"\d+s".*converted the database/s);
      assert.doesNotMatch(server.log, /checkpoint of the key index/);
    } finally {
      manager.close();
      await server.dispose();
    }
  });

  it("stays as it is on a disk that is too small", { skip: withoutMounts() }, async () => {
    const directory = join(root, "small");
    mkdirSync(directory);
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=300m", "tmpfs", directory]);
    try {
      copy("small");
      const usedKiB = Number.parseInt(execFileSync("du", ["-sk", directory], { encoding: "utf8" }), 10);
      execFileSync("mount", ["-o", `remount,size=${usedKiB + 35_000}k`, directory]);
      const reason = /too little space\. The new files take about .* 40\.\d MB at most, and 3\d\.\d MB are free/;
      await assertRefused({ directory }, reason);
    } finally {
      execFileSync("umount", [directory]);
    }
  });

  it("stays unchanged if its database file is corrupt", async () => {
    const { directory, database } = copy("damaged");
    truncateSync(join(database, "db"), 20_000_000);
    await assertRefused({ directory }, /member\/db\/db is damaged.*the file ends here/);
  });

  it("keeps its owner and permissions when root converts it", { skip: process.getuid?.() !== 0 }, async () => {
    const { directory, database } = copy("shared");
    for (const name of readdirSync(database)) {
      chownSync(join(database, name), 2379, 2380);
      chmodSync(join(database, name), 0o660);
    }
    const { code, stderr } = await runQuorate(["utl", "defrag", `--data-dir=${directory}/data`]);
    assert.equal(code, 0, stderr);
    assert.match(stderr, /converted the database/);
    for (const name of readdirSync(database)) {
      const { uid, gid, mode } = statSync(join(database, name));
      assert.deepEqual([uid, gid, mode & 0o777], [2379, 2380, 0o660], name);
    }
  });

  // The member that has joined has db.<index> and no db.
  for (const name of ["format-1-killed", "format-1-joined"]) {
    it(`is refused by earlier releases once it is converted, and they change nothing: ${name}`, async () => {
      const directory = join(root, name);
      unpackFolder(join(import.meta.dirname, "../stored-data", name, "data"), join(directory, "data"));
      await (await ServerProcess.quorate({ directory })).kill("SIGKILL");
      for (const older of [EARLY, FIRST_RELEASE]) {
        await assertRefused({ main: release(older), directory }, /has format .*quorate-storage 2.*this program reads/);
      }
    });
  }
});

/** Starts a member, runs `use`, and stops the member gracefully. Resolves with the hash of its history. */
async function hashAfter(options: StartOptions, use?: (calls: Calls) => Promise<void>): Promise<string> {
  const server = await ServerProcess.quorate(options);
  const calls = new Calls(server.ports.client);
  try {
    await use?.(calls);
    return await hashOf(calls);
  } finally {
    calls.close();
    await server.kill("SIGTERM");
  }
}

async function hashOf(calls: Calls): Promise<string> {
  const answer = await calls.unary("etcdserverpb.Maintenance/HashKV", HashKVRequest, HashKVResponse, {});
  return `${answer.hash} at ${answer.header!.revision}`;
}

async function assertRefused(options: StartOptions & { readonly directory: string }, reason: RegExp): Promise<void> {
  const files = filesIn(options.directory);
  const server = await ServerProcess.quorate({ ...options, waitUntilReady: false });
  try {
    await until("the start is refused", () => server.hasExited);
    assert.equal((await server.ended()).code, 1);
    assert.match(server.exitReason, reason);
    assert.deepEqual(filesIn(options.directory), files);
  } finally {
    await server.dispose();
  }
}
