import assert from "node:assert/strict";
import { test } from "node:test";
import type { Timers } from "@quorate/world";
import { BackupWorkers } from "./worker-process.ts";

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
