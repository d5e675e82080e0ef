import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { FlagValues } from "../command/flags.ts";
import { captureOutput } from "../command/testing/captured-output.ts";
import { REMOVE_COMMAND } from "../commands/cluster/membership.ts";
import { ChangeExecutor } from "../membership/change-executor.ts";
import { newClusterConfig } from "./cluster-config.ts";
import { type ControlHandler, connectToSupervisor, serveControl } from "./control-api.ts";
import { DIRECTORY_DEFAULT } from "./suggested-commands.ts";

test("a cluster up that does not respond, or whose file cannot be read, is not taken for stopped", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-control-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const close = await serveControl(directory, { exitedMembers: () => [] } as unknown as ControlHandler);
  t.mock.method(AbortSignal, "timeout", () => AbortSignal.abort());
  await assert.rejects(connectToSupervisor(directory), /cannot tell .* does not respond/).finally(close);
  assert.equal(await connectToSupervisor(directory), null);

  symlinkSync("control.json", join(directory, "control.json"));
  await assert.rejects(connectToSupervisor(directory), /cannot tell .* ELOOP/);
});

test("only a command with endpoints goes on without a cluster up that does not respond", async (t) => {
  const previous = process.cwd();
  const directory = mkdtempSync(join(tmpdir(), "quorate-control-"));
  process.chdir(directory);
  mkdirSync(DIRECTORY_DEFAULT);
  writeFileSync(join(DIRECTORY_DEFAULT, "cluster.json"), JSON.stringify({ format: 1, ...newClusterConfig(3, 41000) }));
  const close = await serveControl(DIRECTORY_DEFAULT, { exitedMembers: () => [] } as unknown as ControlHandler);
  t.after(async () => {
    await close();
    process.chdir(previous);
    rmSync(directory, { recursive: true });
  });
  const timeout = t.mock.method(AbortSignal, "timeout", (_ms: number) => AbortSignal.abort());
  using printed = captureOutput();
  t.mock.method(ChangeExecutor.prototype, "fetchStatus", () => Promise.reject(new Error("asked the endpoints")));

  await assert.rejects(
    async () => REMOVE_COMMAND.run(FlagValues.of({ endpoints: "127.0.0.1:41000" }), ["m3"], null),
    /asked the endpoints/,
  );
  assert.deepEqual(timeout.mock.calls[0]?.arguments, [10_000]);
  assert.match(printed.stderr, /may be suspended/);
  await assert.rejects(async () => REMOVE_COMMAND.run(FlagValues.of({}), ["m3"], null), /cannot tell/);
});
