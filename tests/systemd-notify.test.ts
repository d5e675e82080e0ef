/**
 * Tests the notifications that a member sends to systemd (`Type=notify`), and their timing, as received on the notify
 * socket.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { freePort } from "@quorate/local-cluster/free-ports";
import { NotifySocket } from "./harness/notify-socket.ts";
import { freePorts, ServerProcess, until } from "./harness/processes.ts";

describe("a service manager", { skip: process.platform !== "linux" }, () => {
  const root = mkdtempSync(join(tmpdir(), "quorate-notify-"));
  after(() => rmSync(root, { recursive: true, force: true }));

  async function withMember(
    environment: Record<string, string>,
    test: (server: ServerProcess) => Promise<void>,
    flags: readonly string[] = [],
  ): Promise<void> {
    const server = await ServerProcess.quorate({ environment, flags, waitUntilReady: false });
    try {
      await test(server);
    } finally {
      await server.dispose();
    }
  }

  for (const address of [join(root, "notify"), `@quorate-test-${process.pid}`]) {
    it(`at ${address.startsWith("@") ? "an address without a file" : "a path"} is notified of readiness and of shutdown`, async () => {
      const manager = new NotifySocket(address);
      await withMember({ NOTIFY_SOCKET: address }, async (server) => {
        await manager.untilReceived("READY=1");
        assert.equal((await fetch(`http://${server.endpoint}/health`)).status, 200);
        assert.equal(await server.kill("SIGTERM"), "SIGTERM");
        await manager.untilReceived("STOPPING=1");
      });
      assert.ok(!manager.messages.some((message) => message.includes("WATCHDOG")), "it has not asked for that");
      manager.close();
    });
  }

  it("is told what a member waits for instead of readiness, while the metrics port reports it live", async () => {
    const address = join(root, "waiting");
    const manager = new NotifySocket(address);
    const peers = await freePorts();
    const other = `http://127.0.0.1:${await freePort()}`;
    const cluster = `--initial-cluster=default=http://127.0.0.1:${peers.peer},b=${other}`;
    const metrics = `http://127.0.0.1:${await freePort()}`;
    const server = await ServerProcess.quorate({
      ports: peers,
      environment: { NOTIFY_SOCKET: address },
      flags: [cluster, `--listen-metrics-urls=${metrics}`],
      waitUntilReady: false,
    });
    await manager.untilReceived(
      `STATUS=waiting for one more member, b at ${other}: 2 of 2 have to run before clients are served`,
    );
    assert.equal((await fetch(`${metrics}/livez`)).status, 200);
    assert.equal((await fetch(`${metrics}/health`)).status, 503);
    assert.equal(await server.kill("SIGTERM"), "SIGTERM");
    await manager.untilReceived("STOPPING=1");
    assert.ok(!manager.messages.some((message) => message.includes("READY=1")));
    await server.dispose();
    manager.close();
  });

  it("with a watchdog receives keep-alive notifications", async () => {
    const address = join(root, "watchdog");
    const manager = new NotifySocket(address);
    await withMember({ NOTIFY_SOCKET: address, WATCHDOG_USEC: "200000" }, async () => {
      await manager.untilReceived("WATCHDOG=1");
    });
    manager.close();
  });

  it("that has gone away does not make the member exit", async () => {
    await withMember({ NOTIFY_SOCKET: join(root, "gone") }, async (server) => {
      await server.untilReady();
      assert.equal(await server.kill("SIGTERM"), "SIGTERM");
      assert.equal(server.log.match(/"failed to notify systemd".*"error":"no such file or directory"/g)?.length, 1);
    });
  });

  it("that is unreachable because Node has no FFI causes a warning with advice", async () => {
    const environment = { NOTIFY_SOCKET: join(root, "unused"), NODE_OPTIONS: "--no-experimental-ffi" };
    await withMember(environment, async (server) => {
      await server.untilReady();
      await until("the warning is logged", () => server.log.includes("cannot tell systemd"));
      assert.equal(server.log.match(/cannot tell systemd when the member is ready.*set Type=exec/g)?.length, 1);
    });
  });
});
