/** A program that closes its store ends by itself, whatever it has used. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { NODE, RunningCommand, ServerProcess } from "../harness/processes.ts";

test("whatever hangs on a store ends with it, and lets its process end", async () => {
  const server = await ServerProcess.quorate();
  using program = new RunningCommand(NODE, [join(import.meta.dirname, "closing-process.ts"), server.endpoint]);
  try {
    // Its message names all that came before: the last of them did not end.
    await program.untilLineStartsWith("all have ended");
    assert.ok(program.printed.length > 20);
  } finally {
    await server.dispose();
  }
});
