/**
 * Tests the first start on a format 1 data directory, with real processes. ../stored-data.test.ts checks the converted
 * data, and packages/host/src/storage/legacy-format tests power failures at every step.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { hash } from "node:crypto";
import {
  chmodSync,
  chownSync,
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
import { after, describe, it } from "node:test";
import { HashKVRequest, HashKVResponse } from "@quorate/api/messages";
import { freePort } from "@quorate/local-cluster/free-ports";
import { withoutMounts } from "../harness/cluster.ts";
import { NotifySocket } from "../harness/notify-socket.ts";
import { runQuorate, ServerProcess, type StartOptions, until } from "../harness/processes.ts";
import { Calls } from "../harness/rpc.ts";
import { unpackFolder } from "../stored-data/packed-folder.ts";

/**
 * Release 0.1.0 wrote this directory, with 760 keys that have the same 50,000 random bytes, and stopped cleanly. It is
 * large enough that a conversion can be interrupted.
 */
const RECORDED = join(import.meta.dirname, "format-1-large");
/** What HashKV of 0.1.0 returned for it. */
const RECORDED_HASH = "2491583527 at 761";

describe("a directory of format 1", { timeout: 300_000 }, () => {
  const root = mkdtempSync(join(tmpdir(), "quorate-conversion-"));
  after(() => rmSync(root, { recursive: true, force: true }));

  function copy(name: string): { directory: string; database: string } {
    const directory = join(root, name);
    unpackFolder(RECORDED, join(directory, "data"));
    return { directory, database: join(directory, "data/member/db") };
  }

  it("keeps its old file after kill -9 mid-conversion, and is then converted without loss", async () => {
    const { directory, database } = copy("killed");
    const oldFile = readFileSync(join(database, "db"));

    const server = await ServerProcess.quorate({ directory, waitUntilReady: false });
    const watcher = watch(database, (_, name) => name?.endsWith(".rev") && void server.kill("SIGKILL"));
    await server.ended().finally(() => watcher.close());
    assert.equal(readFileSync(join(database, "version"), "utf8"), "quorate-storage 1\n");
    assert.ok(readFileSync(join(database, "db")).equals(oldFile));

    assert.equal(await hashOfHistory(directory), RECORDED_HASH);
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
      execFileSync("mount", ["-o", `remount,size=${usedKiB + 20_000}k`, directory]);
      const reason = /too little space\. The new files take 40\.\d MB at most, and [12]\d\.\d MB are free/;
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
});

/** Starts a member on the directory, and resolves with the hash of its history once it has stopped. */
async function hashOfHistory(directory: string): Promise<string> {
  const server = await ServerProcess.quorate({ directory });
  const calls = new Calls(server.ports.client);
  try {
    const answer = await calls.unary("etcdserverpb.Maintenance/HashKV", HashKVRequest, HashKVResponse, {});
    return `${answer.hash} at ${answer.header!.revision}`;
  } finally {
    calls.close();
    await server.kill("SIGTERM");
  }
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

/** Returns the names and hashes of all files except the locks, which every start recreates. */
function filesIn(directory: string): string[] {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && !/^lock|-lock$|^\.in-use$/.test(entry.name))
    .map(({ parentPath, name }) => `${parentPath}/${name} ${hash("sha1", readFileSync(join(parentPath, name)))}`)
    .sort();
}
