import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import type { Timers } from "@quorate/world";
import { FakeS3 } from "../testing/fake-s3.ts";
import { BackupWorkers, type Order } from "./worker-process.ts";

test("a worker that does not answer in time is given up, and the next one works", async () => {
  let timeIsUp = (): void => {};
  const timers: Timers = {
    after: (_delayMs, fire) => {
      timeIsUp = fire;
      return { cancel: () => {} };
    },
    nextTurn: () => {},
  };
  const workers = new BackupWorkers(timers);
  const list = (place: string): Promise<unknown> => workers.with((ask) => ask(60_000, "list", place));
  const late = list(import.meta.dirname);
  timeIsUp();
  await assert.rejects(late, { message: "no answer within 1m0s" });
  await assert.rejects(list(import.meta.filename), /ENOTDIR/);
  const interrupted = list(import.meta.dirname);
  workers.stop();
  await assert.rejects(interrupted, { message: "the member stops" });
});

test("a member of an earlier release, whose files were upgraded under it, hears nothing before its backup is stored", async (t) => {
  const s3 = await FakeS3.start(t);
  const env = {
    ...process.env,
    AWS_ACCESS_KEY_ID: "id",
    AWS_SECRET_ACCESS_KEY: "key",
    AWS_ENDPOINT_URL_S3: s3.endpoint,
  };
  const worker = fork(new URL("./backup-worker.ts", import.meta.url), { env, execArgv: [] });
  t.after(() => worker.kill("SIGKILL"));
  const firstMessage = async (...args: unknown[]): Promise<unknown> => {
    worker.send({ kind: "put", args: ["s3://vault", import.meta.filename, ...args] } satisfies Order);
    return (await once(worker, "message"))[0];
  };
  assert.deepEqual(await firstMessage("earlier.db"), {});
  assert.deepEqual(s3.objects.get("earlier.db"), readFileSync(import.meta.filename));
  assert.deepEqual(await firstMessage("current.db", true), { isProgress: true });
});

test("a member of an earlier release is not shown backups with a series, which it would expire", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), "quorate-backups-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const clusterId = "cdf818194e3a8c32";
  const names = ["", "3fa9c27b-"].map((series) => `quorate-20261224T180000Z-rev7-${series}${clusterId}.db`);
  for (const name of names) writeFileSync(join(folder, name), "x");
  const workers = new BackupWorkers({ after: () => ({ cancel: () => {} }) } as unknown as Timers);
  await workers.with(async (ask) => {
    const earlier = await ask(0, "prepare", folder, clusterId);
    assert.deepEqual(
      earlier.map(({ name }) => name),
      [names[0]],
    );
    assert.equal((await ask(0, "prepare", folder, clusterId, [])).length, 2);
  });
});
