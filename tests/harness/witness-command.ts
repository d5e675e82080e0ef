/** Runs `quorate cluster witness` against a test cluster. */
import assert from "node:assert/strict";
import type { Cluster } from "./cluster.ts";
import { runQuorate } from "./processes.ts";

/** Runs the command at the first member, and asserts its exit code and that it prints each of `texts`. */
export async function witness(
  cluster: Cluster,
  args: readonly string[],
  code: number,
  ...texts: string[]
): Promise<void> {
  const result = await runQuorate(["cluster", "witness", ...args, `--endpoints=${cluster.members[0]!.clientUrl}`]);
  const output = result.stdout + result.stderr;
  assert.equal(result.code, code, output);
  for (const text of texts) assert.ok(output.includes(text), `"${text}" is not in:\n${output}`);
}
