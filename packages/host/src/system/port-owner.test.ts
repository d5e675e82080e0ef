import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type ListenOptions } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import test from "node:test";
import { freePort } from "../../../local-cluster/src/free-ports.ts";
import { portOwnerOf } from "./port-owner.ts";

test("the process that listens on a port or Unix socket is found until it exits", {
  skip: process.platform !== "linux" && "needs /proc",
}, async () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-holder-"));
  const port = await freePort();
  const path = join(directory, "a socket");
  const places: readonly (readonly [Parameters<typeof portOwnerOf>[0], ListenOptions])[] = [
    [{ port }, { port, host: "127.0.0.1" }],
    [{ port }, { port, host: "0.0.0.0" }],
    [{ path }, { path }],
  ];
  for (const [at, options] of places) {
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(options, resolve));
    assert.equal(portOwnerOf(at)?.pid, process.pid);
    await new Promise((resolve) => server.close(resolve));
    assert.equal(portOwnerOf(at), null);
  }
  rmSync(directory, { recursive: true });
});
