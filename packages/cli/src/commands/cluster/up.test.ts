import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";

test("the command warns if the environment has opened a debugger port for it", async () => {
  const directory = mkdtempSync(join(tmpdir(), "up-"));
  // A port that is in use makes the command exit before it starts any member.
  const taken = createServer().listen(0, "127.0.0.1");
  await once(taken, "listening");
  const { port } = taken.address() as AddressInfo;
  const args = ["cluster", "up", "--members=1", `--base-port=${port}`, `--data-dir=${join(directory, "cluster")}`];
  const command = spawn(process.execPath, [join(import.meta.dirname, "../../main.ts"), ...args], {
    env: { ...process.env, NODE_OPTIONS: "--inspect=127.0.0.1:0" },
  });
  const said = await text(command.stderr);
  taken.close();
  rmSync(directory, { recursive: true });
  assert.match(said, /^quorate cluster up: Node's debugger is open; .* \(ws:\/\/127\.0\.0\.1:\d+\/.*\)$/m);
  assert.match(said, new RegExp(`port ${port} .* is taken`));
});
