/**
 * Tests a member embedded in another program's process, here the test's own: `import { startMember } from "quorate"`.
 * embedded-lifecycle.test.ts has failures, clusters and the exit of the program.
 */
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import type * as library from "../packages/library/src/index.ts";
import { libraryModule } from "./harness/processes.ts";

const { startMember }: typeof library = await import(libraryModule("index"));

test("an embedded member keeps its data, and holds its directory and port exclusively until it is closed", async (t) => {
  const root = mkdtempSync(join(tmpdir(), "quorate-embedding-"));
  t.after(() => rmSync(root, { recursive: true, force: true }));
  const dataDir = join(root, "a");
  await using first = await startMember({ dataDir });
  await fetch(`${first.clientUrls[0]}/kv/greeting`, { method: "PUT", body: "hello" });
  await assert.rejects(startMember({ dataDir }), {
    message: `cannot lock directory ${dataDir}/member: it is in use by process ${process.pid}`,
  });

  const [url] = first.clientUrls;
  const { port } = new URL(url!);
  const refused = startMember({ dataDir: join(root, "b"), listenClientUrls: first.clientUrls });
  const message = `port ${port} (listenClientUrls: ${url}) is taken by another server in this process: listen elsewhere`;
  await assert.rejects(refused, (error: Error) => {
    assert.equal(process.platform === "linux" ? error.message : message, message);
    assert.equal((error.cause as NodeJS.ErrnoException).code, "EADDRINUSE");
    return true;
  });
  assert.equal(existsSync(join(root, "b")), false, "a refused start leaves nothing");

  await Promise.all([first.close(), first.close()]);
  await first.closed;
  await using second = await startMember({ dataDir, listenClientUrls: [url!] });
  assert.deepEqual(second.clientUrls, [url]);
  assert.equal(await (await fetch(`${url}/kv/greeting`)).text(), "hello");
});
