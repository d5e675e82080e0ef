/** A program exits after closing its store, whichever client features it has used. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { NODE, RunningCommand, ServerProcess } from "../harness/processes.ts";

test("closing a store releases everything that depends on it, so the process can exit", async () => {
  const server = await ServerProcess.quorate();
  using program = new RunningCommand(NODE, [join(import.meta.dirname, "closing-process.ts"), server.endpoint]);
  try {
    // On failure, the last name in the error message is the case that leaked.
    await program.untilLineStartsWith("all have ended");
    assert.ok(program.printed.length > 20);
  } finally {
    await server.dispose();
  }
});
