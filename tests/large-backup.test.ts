/**
 * Backs up a database of more than 2^32 bytes to S3 and to a directory, and restores it. Needs 25 GB of disk, and Linux
 * to measure peak memory.
 */
import assert from "node:assert/strict";
import { createCipheriv } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { bytes, connect } from "@quorate/client";
import { startMinio } from "./harness/minio.ts";
import { freePorts, MAIN, NODE, RunningCommand, runQuorate, ServerProcess, until } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";

const MIB = 1024 * 1024;
const KEY_COUNT = 4200;
const STEP_MS = 30 * 60_000;
/** Far below the size of the backup. */
const MEMORY_MIB_MAX = 600;
const isSlow = (process.env.QUORATE_SLOW_TESTS ?? "") !== "";

const keyOf = (i: number): string => `large/${String(i).padStart(4, "0")}`;

/** 1 MiB that does not compress, and is the same each time. */
function valueFor(i: number): Buffer {
  return createCipheriv("aes-128-ctr", keyOf(i).padEnd(16), Buffer.alloc(16)).update(Buffer.alloc(MIB));
}

/** Calls `work` for every key, four at a time. */
async function forAllKeys(work: (i: number) => Promise<unknown>): Promise<void> {
  let next = 0;
  const working = async (): Promise<void> => {
    while (next < KEY_COUNT) await work(next++);
  };
  await Promise.all(Array.from({ length: 4 }, working));
}

/** Reads a process's file in /proc. Returns "" once the process has exited. */
function told(path: string): string {
  try {
    return readFileSync(`/proc/${path}`, "latin1");
  } catch {
    return "";
  }
}

function peakMibOf(pid: number | string | undefined): number {
  return Math.round(Number(/VmHWM:\s*(\d+)/.exec(told(`${pid}/status`))?.[1] ?? 0) / 1024);
}

test("a backup over 4 GiB is restored from S3 with every value, and is written completely to a directory", {
  skip: isSlow ? without("minio") : "takes minutes and 25 GB of disk; QUORATE_SLOW_TESTS=1 runs it",
  timeout: 4 * STEP_MS,
}, async (t) => {
  const root = mkdtempSync(join(tmpdir(), "quorate-large-"));
  const stops: (() => Promise<unknown>)[] = [];
  t.after(async () => {
    await Promise.all(stops.map((stop) => stop()));
    rmSync(root, { recursive: true, force: true, maxRetries: 5 });
  });
  const minio = await startMinio(root);
  stops.push(() => minio.process.stop());
  const { environment } = minio;
  const ports = await freePorts();
  const directory = join(root, "member");
  const start = async (...flags: string[]): Promise<ServerProcess> => {
    const member = await ServerProcess.quorate({
      directory,
      ports,
      environment,
      flags: [`--quota-backend-bytes=${8192 * MIB}`, "--unsafe-no-fsync", ...flags],
      waitUntilReady: false,
    });
    stops.push(() => member.dispose());
    await until("the member serves", () => member.hasExited || member.log.includes("ready to serve"), STEP_MS);
    await member.untilReady();
    return member;
  };
  const backupBy = async (member: ServerProcess): Promise<{ name: string; sizeBytes: number }> => {
    let workerMib = 0;
    const isOver = (): boolean => {
      const workers = told(`${member.pid}/task/${member.pid}/children`).trim().split(" ");
      workerMib = Math.max(workerMib, ...workers.map(peakMibOf));
      return member.hasExited || /made a backup|failed to make a backup/.test(member.log);
    };
    await until("a backup is made", isOver, STEP_MS);
    const [made] = member.logged("made a backup");
    assert.ok(made !== undefined, member.log);
    const { name, place, "total-bytes": sizeBytes, "took-ms": tookMs } = made;
    t.diagnostic(
      `${sizeBytes} bytes to ${place} in ${tookMs} ms; peak memory: worker ${workerMib} MiB, member ${peakMibOf(member.pid)} MiB`,
    );
    assert.ok(Number(sizeBytes) > 2 ** 32);
    assert.ok(workerMib < MEMORY_MIB_MAX, `${workerMib} MiB`);
    return { name: String(name), sizeBytes: Number(sizeBytes) };
  };

  let member = await start();
  {
    await using store = connect(member.endpoint, { timeout: STEP_MS });
    await forAllKeys((i) => store.key(keyOf(i), bytes).put(valueFor(i)));
  }
  await member.kill("SIGTERM");
  member = await start("--backup-to=s3://vault/large");
  const { name, sizeBytes } = await backupBy(member);
  await member.kill("SIGKILL");
  rmSync(directory, { recursive: true });
  const listed = await runQuorate(["backup", "list", "s3://vault/large", "-w", "json"], { environment });
  assert.equal(JSON.parse(listed.stdout).backups[0].sizeBytes, sizeBytes);

  const beganMs = performance.now();
  const where = [`--data-dir=${directory}/data`, `--peer-url=http://127.0.0.1:${ports.peer}`];
  const restoring = [MAIN, "cluster", "restore", `s3://vault/large/${name}`, "--yes", ...where];
  const restore = new RunningCommand(NODE, restoring, { env: { ...process.env, ...environment } });
  stops.push(() => restore.stop());
  let restoreMib = 0;
  const hasExited = (): boolean => {
    restoreMib = Math.max(restoreMib, peakMibOf(restore.child.pid));
    return (restore.child.exitCode ?? restore.child.signalCode) !== null;
  };
  await until("the restore exits", hasExited, STEP_MS);
  assert.equal((await restore.end()).code, 0, restore.output);
  t.diagnostic(`restored in ${Math.round(performance.now() - beganMs)} ms; peak memory ${restoreMib} MiB`);
  assert.ok(restoreMib < MEMORY_MIB_MAX, `${restoreMib} MiB`);

  member = await start(`--backup-to=${root}/folder`);
  const inFolder = await backupBy(member);
  assert.equal(statSync(join(root, "folder", inFolder.name)).size, inFolder.sizeBytes);
  await using store = connect(member.endpoint, { timeout: STEP_MS });
  await forAllKeys(async (i) => {
    const { value } = await store.key(keyOf(i), bytes).get();
    assert.ok(value !== undefined && valueFor(i).equals(value), `${keyOf(i)} differs`);
  });
});
