/** What a member tells systemd (`Type=notify`), and when, as the service manager's socket receives it. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { freePort } from "@quorate/local-cluster/free-ports";
import { NotifySocket } from "./harness/notify-socket.ts";
import { freePorts, ServerProcess } from "./harness/processes.ts";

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
    it(`at ${address.startsWith("@") ? "an address without a file" : "a path"} hears that clients may come, and of the end`, async () => {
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

  it("hears what a member waits for, not that it is ready; the port for metrics says that it lives", async () => {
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

  it("that asks for it hears that the member lives", async () => {
    const address = join(root, "watchdog");
    const manager = new NotifySocket(address);
    await withMember({ NOTIFY_SOCKET: address, WATCHDOG_USEC: "200000" }, async () => {
      await manager.untilReceived("WATCHDOG=1");
    });
    manager.close();
  });

  it("that has gone is no reason to end", async () => {
    await withMember({ NOTIFY_SOCKET: join(root, "gone") }, async (server) => {
      await server.untilReady();
      assert.equal(await server.kill("SIGTERM"), "SIGTERM");
      assert.equal(server.log.match(/"failed to notify systemd".*"error":"no such file or directory"/g)?.length, 1);
    });
  });

  it("that cannot be reached, because an optional dependency is missing, is warned of with what to do", async () => {
    const missing =
      'import { registerHooks } from "node:module"; registerHooks({ resolve(name, context, next) { ' +
      'if (name === "koffi") throw new Error("Cannot find package"); return next(name, context); } });';
    const environment = {
      NOTIFY_SOCKET: join(root, "unused"),
      NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(missing)}`,
    };
    await withMember(environment, async (server) => {
      await server.untilReady();
      assert.equal(server.log.match(/cannot tell systemd when the member is ready.*set Type=exec/g)?.length, 1);
    });
  });
});
