import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { randomBytes } from "node:crypto";
import { on } from "node:events";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import type { IncrementRequest, WorkerRequest, WorkerResponse } from "./worker-process.ts";

const MIB = 1024 * 1024;
const skip = process.platform !== "linux" && "needs /proc";

test("the worker of a chain does not keep the buffers of earlier increments", { skip }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-"));
  t.after(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, "body"), randomBytes(MIB));
  const body = openSync(join(directory, "body"), "r");
  const worker = fork(new URL("./backup-worker.ts", import.meta.url), {
    execArgv: [],
    stdio: ["ignore", "ignore", "inherit", "ipc", body],
  });
  closeSync(body);
  t.after(() => worker.kill("SIGKILL"));

  const store = async (name: string): Promise<void> => {
    const path = join(directory, "packed");
    const request: IncrementRequest = { name, sizeBytes: MIB, isRetry: false, path, recipients: null };
    worker.send({ kind: "putIncrement", args: [directory, request, null] } satisfies WorkerRequest);
    for await (const [response] of on(worker, "message") as AsyncIterable<[WorkerResponse]>) {
      if (response.isProgress !== true) return assert.equal(response.problem, undefined);
    }
  };

  const sizesMib: number[] = [];
  for (let n = 0; n < 40; n++) {
    await store(`${n}.inc`);
    sizesMib.push(Number(/RssAnon:\s+(\d+)/.exec(readFileSync(`/proc/${worker.pid}/status`, "utf8"))![1]) / 1024);
  }
  assert.ok(Math.max(...sizesMib) - sizesMib[0]! < 16, sizesMib.map(Math.round).join(" "));
});
