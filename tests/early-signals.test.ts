/** A starting member exits on the first signal, whatever it is waiting for, and can be started again. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { freePort } from "@quorate/local-cluster/free-ports";
import { freePorts, ServerProcess, until, withoutPidNamespaces } from "./harness/processes.ts";

describe("a signal during the start", () => {
  const root = mkdtempSync(join(tmpdir(), "quorate-early-"));
  /** A server that accepts connections and never responds. */
  let silent: Server;
  let silentPort: number;

  before(async () => {
    silentPort = await freePort();
    silent = createServer(() => {});
    await new Promise<void>((resolve) => silent.listen(silentPort, "127.0.0.1", resolve));
  });
  after(() => {
    silent.close();
    rmSync(root, { recursive: true, force: true });
  });

  for (const isProcess1 of [false, true]) {
    describe(isProcess1 ? "to process 1 of a container" : "to a process", {
      skip: isProcess1 && withoutPidNamespaces(),
    }, () => {
      const directory = join(root, isProcess1 ? "first" : "other");
      let ports: { readonly client: number; readonly peer: number };
      before(async () => {
        ports = await freePorts();
      });

      /** Signals the member as soon as it logs `moment`, and returns its log output. */
      async function endAt(moment: string, flags: readonly string[]): Promise<string> {
        const server = await ServerProcess.quorate({ directory, ports, flags, isProcess1, waitUntilReady: false });
        try {
          await until(`the log says ${moment}`, () => server.log.includes(moment));
          const ended = server.kill("SIGTERM");
          // Wait with a timeout, because a member that ignores the signal would never exit.
          await until("it has ended", () => server.hasExited);
          assert.equal(await ended, isProcess1 ? 0 : "SIGTERM", server.log);
          return server.log;
        } finally {
          await server.dispose();
        }
      }
      const withSilent = (): string =>
        `--initial-cluster=default=http://127.0.0.1:${ports.peer},b=http://127.0.0.1:${silentPort}`;

      it("stops a member that waits for discovery", async () => {
        const discovery = [`--discovery-endpoints=http://127.0.0.1:${silentPort}`, "--discovery-token=t"];
        await endAt("Bootstrapping cluster using v3 discovery", ["--initial-cluster=", ...discovery]);
      });

      it("gracefully stops a member that waits for a quorum", async () => {
        assert.match(await endAt("is starting a new election", [withSilent()]), /"msg":"closed etcd server"/);
      });

      it("gracefully stops a member during the initial corruption check", async () => {
        const flags = [withSilent(), "--feature-gates=InitialCorruptCheck=true"];
        const log = await endAt("starting initial corruption check", flags);
        assert.match(log, /"msg":"closed etcd server"/);
        assert.doesNotMatch(log, /new election/);
      });
    });
  }
});
