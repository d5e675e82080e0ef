import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { type ControlHandler, ControlServer, connectToSupervisor } from "./control-api.ts";

test("a cluster up of an earlier release, which still runs, is understood when it starts members", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-control-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const earlier = {
    exitedMembers: () => [],
    restartMembers: async (names: string[]) => names.map((name) => ({ name, isReady: name === "m1", text: "" })),
  };
  const server = await ControlServer.open(directory, earlier as unknown as ControlHandler);
  t.after(() => server.close());
  const outcomes = await (await connectToSupervisor(directory))!.restartMembers(["m1", "m2"]);
  assert.deepEqual(
    outcomes.map(({ isDone }) => isDone),
    [true, false],
  );
});
