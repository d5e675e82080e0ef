/** Tests the errors that `quorate ctl` prints in a script when its member is dead or stops responding. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, type TestContext, test } from "node:test";
import { freePort } from "@quorate/local-cluster/free-ports";
import { MAIN, NODE, ServerProcess } from "./harness/processes.ts";

/** Resolves with the exit code and the errors of a command that has no terminal. */
function ctl(ports: number | readonly number[], ...args: string[]): Promise<{ code: unknown; stderr: string }> {
  const words = [MAIN, "ctl", `--endpoints=${[ports].flat().map((port) => `127.0.0.1:${port}`)}`, ...args];
  return new Promise((resolve) => {
    execFile(NODE, words, (error, _, stderr) => resolve({ code: error === null ? 0 : error.code, stderr }));
  });
}

describe("without a terminal", { concurrency: true }, () => {
  test("timeout errors are followed by their cause", async () => {
    const port = await freePort();
    const cause = `no member can serve: http://127.0.0.1:${port}: nothing listens there`;
    const tries = ["get a", "endpoint health", "endpoint status", "lease grant 10", "defrag"].map(async (words) => {
      const { code, stderr } = await ctl(port, ...words.split(" "));
      assert.notEqual(code, 0, words);
      assert.equal(stderr.split(cause).length, 2, `${words}: ${stderr}`);
    });
    await Promise.all(tries);
  });

  test("listening to an election on a dead member can be interrupted", { timeout: 60_000 }, async () => {
    const words = [MAIN, "ctl", `--endpoints=127.0.0.1:${await freePort()}`, "elect", "--listen", "e"];
    const child = execFile(NODE, words);
    // The command reports that it is waiting.
    await once(child.stderr!, "data");
    child.kill();
    assert.deepEqual(await once(child, "exit"), [1, null]);
  });

  test("a snapshot of an unreachable member fails with the reason", async (t) => {
    const directory = mkdtempSync(join(tmpdir(), "quorate-"));
    t.after(() => rmSync(directory, { recursive: true }));
    const { code, stderr } = await ctl(await freePort(), "snapshot", "save", join(directory, "a.db"));
    assert.notEqual(code, 0);
    assert.match(stderr, /Error: context deadline exceeded\ncause: .*nothing listens there/);
    assert.deepEqual(readdirSync(directory), []);
  });

  test("a snapshot fails if the member stops responding midway", async (t) => {
    const server = await ServerProcess.quorate();
    t.after(() => server.dispose());
    const value = "v".repeat(1_000_000);
    for (const key of ["a", "b", "c"]) {
      await fetch(`http://${server.endpoint}/kv/${key}`, { method: "PUT", body: value });
    }
    const port = await silentAfter(t, server.ports.client, 500_000);
    const path = join(server.directory, "a.db");
    const { code, stderr } = await ctl(port, "snapshot", "save", path);
    assert.notEqual(code, 0);
    assert.match(stderr, /could not write snapshot/);
    assert.equal(existsSync(path), false);
  });

  test("a snapshot comes from the next endpoint if one is dead and another breaks off", async (t) => {
    const server = await ServerProcess.quorate();
    t.after(() => server.dispose());
    await fetch(`http://${server.endpoint}/kv/a`, { method: "PUT", body: "v".repeat(1_000_000) });
    let isBroken = false;
    const breaking = await gate(t, server.ports.client, (bytes) => {
      isBroken ||= bytes > 500_000;
      return !isBroken;
    });
    const whole = await gate(t, server.ports.client, () => isBroken);
    const path = join(server.directory, "a.db");
    const { code, stderr } = await ctl([await freePort(), breaking, whole], "snapshot", "save", path);
    assert.equal(code, 0, stderr);
    assert.match(stderr, new RegExp(`no snapshot from 127.0.0.1:${breaking}: could not write snapshot`));
    assert.ok(statSync(path).size > 1_000_000);
  });

  test("a snapshot that exceeds --command-timeout fails with that reason", async (t) => {
    const server = await ServerProcess.quorate();
    t.after(() => server.dispose());
    await fetch(`http://${server.endpoint}/kv/a`, { method: "PUT", body: "v".repeat(1_000_000) });
    const port = await silentAfter(t, server.ports.client, 500_000);
    const { code, stderr } = await ctl(
      port,
      "snapshot",
      "save",
      "--command-timeout=3s",
      join(server.directory, "a.db"),
    );
    assert.notEqual(code, 0);
    assert.match(stderr, /context deadline exceeded\ncause: /);
  });
});

/** Starts a TCP relay to `port` that silently stops forwarding after `bytes` bytes, as if the machine had died. */
function silentAfter(t: TestContext, port: number, bytes: number): Promise<number> {
  return gate(t, port, (brought) => brought < bytes);
}

/**
 * Starts a TCP relay to `port` that forwards while `isOpen` is true. `isOpen` receives the number of response bytes so
 * far.
 */
async function gate(t: TestContext, port: number, isOpen: (bytes: number) => boolean): Promise<number> {
  let bytes = 0;
  const sockets = new Set<Socket>();
  const server = createServer((client) => {
    const member = connect(port, "127.0.0.1");
    sockets.add(client).add(member);
    for (const socket of [client, member]) socket.on("error", () => {});
    client.on("data", (chunk) => isOpen(bytes) && member.write(chunk));
    member.on("data", (chunk) => {
      bytes += chunk.length;
      if (isOpen(bytes)) client.write(chunk);
    });
  });
  t.after(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return (server.address() as AddressInfo).port;
}
