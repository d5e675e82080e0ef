import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { on } from "node:events";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import type { Timers } from "@quorate/platform";
import { FakeS3 } from "../../../host/src/testing/fake-s3.ts";
import { MemoryGuard, SMALL_WORK } from "./memory-guard.ts";
import { BackupWorkers, type CallWorker, type WorkerRequest, type WorkerResponse } from "./worker-process.ts";

test("a worker that times out is killed, and the next worker succeeds", async () => {
  let timeIsUp = (): void => {};
  const timers: Timers = {
    after: (_delayMs, fire) => {
      timeIsUp = fire;
      return { cancel: () => {} };
    },
    nextTurn: () => {},
  };
  const workers = new BackupWorkers(timers);
  const list = (destination: string): Promise<unknown> =>
    workers.with((callWorker) => callWorker(60_000, "list", destination));
  const late = list(import.meta.dirname);
  timeIsUp();
  await assert.rejects(late, { message: "no answer within 1m0s" });
  await assert.rejects(list(import.meta.filename), /ENOTDIR/);
  const interrupted = list(import.meta.dirname);
  workers.stop();
  await assert.rejects(interrupted, { message: "the member is stopping" });
});

test("the calls of a worker that is stopped to spare the member name the shortage of memory", async () => {
  const checks: (() => void)[] = [];
  const timers: Timers = {
    after: (_delayMs, fire) => {
      checks.push(fire);
      return { cancel: () => {} };
    },
    nextTurn: () => {},
  };
  const memory = { freeBytes: 2 ** 29, limitBytes: 2 ** 30, limitedBy: "container" as const };
  const guard = new MemoryGuard(timers, async () => ({ ...memory }));

  // The uploader of increments reports its calls' errors itself, so they never reach the guard.
  const work = async (callWorker: CallWorker): Promise<void> => {
    memory.freeBytes = 0;
    checks[0]!();
    await assert.rejects(callWorker(60_000, "list", import.meta.dirname), { message: /^not enough memory: / });
  };
  await guard.run(SMALL_WORK, new AbortController().signal, (signal) => new BackupWorkers(timers).with(work, signal));
});

test("the worker reports progress while it stores a backup", async (t) => {
  const s3 = await FakeS3.start(t);
  const env = {
    ...process.env,
    AWS_ACCESS_KEY_ID: "id",
    AWS_SECRET_ACCESS_KEY: "key",
    AWS_ENDPOINT_URL_S3: s3.endpoint,
  };
  const worker = fork(new URL("./backup-worker.ts", import.meta.url), { env, execArgv: [] });
  t.after(() => worker.kill("SIGKILL"));

  worker.send({ kind: "put", args: ["s3://vault", import.meta.filename, "backup.db", null] } satisfies WorkerRequest);
  const messages: WorkerResponse[] = [];
  for await (const [message] of on(worker, "message")) {
    messages.push(message);
    if (message.isProgress !== true) break;
  }

  assert.deepEqual([messages[0], messages.at(-1)], [{ isProgress: true }, {}]);
  assert.deepEqual(s3.objects.get("backup.db"), readFileSync(import.meta.filename));
});
