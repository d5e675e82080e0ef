import assert from "node:assert/strict";
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { type ControlHandler, connectToSupervisor, serveControl } from "./control-api.ts";

test("the start response of a running cluster up from an earlier release is understood", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-control-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const earlier = {
    exitedMembers: () => [],
    restartMembers: async (names: string[]) => names.map((name) => ({ name, isReady: name === "m1", text: "" })),
  };
  const close = await serveControl(directory, earlier as unknown as ControlHandler);
  t.after(close);
  const outcomes = await (await connectToSupervisor(directory))!.restartMembers(["m1", "m2"]);
  assert.deepEqual(
    outcomes.map(({ isDone }) => isDone),
    [true, false],
  );
});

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
