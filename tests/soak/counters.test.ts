/** Real members and commands with numbers that do not fit into 32 bits. 136 writes a second reach 2^32 within a year. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { it } from "node:test";
import { OfflineWal } from "@quorate/member";
import { Backend } from "@quorate/mvcc";
import { settled, silentLog } from "@quorate/platform";
import { DatabaseDirectories } from "../../packages/host/src/data-directory/database-directories.ts";
import { machinePlatform } from "../../packages/host/src/offline-tools/staging-directory.ts";
import { type ClusterMember, STABLE_LEADER, withCluster } from "../harness/cluster.ts";
import { MAIN, NODE, RunningCommand, ServerProcess } from "../harness/processes.ts";
import { at, dataOf, quorate } from "../operations/commands.ts";

const WRITES = 100;

it("members replicate, restart and agree while their Raft index and their revision pass 2^32", () =>
  withCluster({ size: 1, flags: [STABLE_LEADER, "--strict-reconfig-check=false"] }, async (cluster) => {
    const first = cluster.members[0]!;
    const snapshot = join(first.directory, "snapshot.db");
    await quorate(0, "snapshot", "save", snapshot, at(first));
    await first.end("SIGKILL");
    first.wipe();
    const start = 2 ** 32 - WRITES / 2;
    await quorate(
      0,
      ...["utl", "snapshot", "restore", snapshot, `--data-dir=${dataOf(first)}`, `--name=${first.name}`],
      ...[`--initial-cluster=${first.name}=${first.peerUrl}`, `--initial-advertise-peer-urls=${first.peerUrl}`],
      ...[`--bump-revision=${start}`, "--mark-compacted"],
    );
    await raiseIndex(first, start);
    await first.start();
    await cluster.untilHealthy();
    const second = await cluster.add();
    await cluster.untilHealthy();
    assert.ok((await second.status()).raftIndex < 2 ** 32);

    for (let i = 1; i <= WRITES; i++) assert.equal(await second.calls.put(`key${i % 10}`, `${i}`), start + i);
    await second.end("SIGKILL");
    await second.start();
    await cluster.untilHealthy();
    assert.equal(await second.calls.get("key0"), `${WRITES}`);
    assert.ok((await second.status()).raftAppliedIndex > 2 ** 32);
    const both = `--endpoints=${first.clientUrl},${second.clientUrl}`;
    const [one, other] = JSON.parse(await quorate(0, "ctl", "endpoint", "hashkv", both, "-w", "json"));
    assert.deepEqual([one.HashKV.header.revision, one.HashKV.hash], [start + WRITES, other.HashKV.hash]);
    const before = await quorate(0, "get", "key1", `--rev=${start + 1}`, "--print-value-only", at(second));
    assert.equal(before, "1\n");
  }));

it("commands wait for times beyond 2^31 ms, which Node's timers cut to 1 ms", async (t) => {
  const server = await ServerProcess.quorate();
  t.after(() => server.dispose());
  const endpoints = `--endpoints=${server.endpoint}`;
  const [, id = ""] = /lease (\w+) granted/.exec(await quorate(0, "lease", "grant", "31536000", endpoints))!;
  using renewing = new RunningCommand(NODE, [MAIN, "ctl", "lease", "keep-alive", id, endpoints]);
  const renewed = await renewing.line();
  const saved = await quorate(
    0,
    "snapshot",
    "save",
    join(server.directory, "a.db"),
    "--command-timeout=9000h",
    endpoints,
  );
  assert.doesNotMatch(saved, /TimeoutOverflowWarning/);
  assert.equal(renewing.output, `${renewed}\n`);
});

/** Makes the files of a stopped member look as if it had applied `index` entries. */
async function raiseIndex(member: ClusterMember, index: number): Promise<void> {
  const directory = join(dataOf(member), "member");
  const storage = new DatabaseDirectories(directory, directory, silentLog).open()[0]!;
  const backend = new Backend({ storage });
  backend.applied(index, backend.appliedTerm);
  await settled((done) => backend.flush(done));
  await new OfflineWal(join(directory, "wal"), machinePlatform(silentLog)).adopt(storage);
  await new Promise((closed) => storage.close(closed));
}
