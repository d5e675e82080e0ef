/**
 * Checks the table of accepted certificates in packages/server/src/tls/go-compatibility.test.ts against a real etcd,
 * because a new version of etcd or Go may decide differently.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { createServer, type Server } from "node:tls";
import { acceptedAs, chainPem, rows, trustedPem } from "@quorate/certificates/testing/table";
import { freePort } from "@quorate/local-cluster/free-ports";
import { requestWithCertificate } from "../packages/server/src/testing/tls-test-client.ts";
import { freePorts, ServerProcess, sleep, WAIT_TIMEOUT_MS } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";

/** etcd dials all members within this time, and sends no request to one whose certificate it refuses. */
const DIALLING_MS = 3000;

describe("certificates as etcd sees them", { skip: without("etcd 3.7"), timeout: 120_000 }, () => {
  const directory = mkdtempSync(join(tmpdir(), "certificates-beside-etcd-"));
  const file = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text);
    return join(directory, name);
  };
  const [, , own] = rows[0]!;
  const files = [
    ["cert-file", file("own.pem", chainPem(own))],
    ["key-file", file("own.key", own[0]!.keyPem)],
    ["trusted-ca-file", file("trusted.pem", trustedPem)],
  ].flatMap(([flag, path]) => [`--${flag}=${path}`, `--peer-${flag}=${path}`]);
  const started: ServerProcess[] = [];
  const dialled: Server[] = [];
  after(async () => {
    for (const server of dialled) server.close();
    for (const server of started) await server.dispose();
    rmSync(directory, { recursive: true, force: true });
  });

  /** Starts an etcd whose cluster has one more member for each port in `others`. */
  async function startEtcd(others: readonly number[]): Promise<ServerProcess> {
    const ports = await freePorts();
    const [client, peer] = [`https://127.0.0.1:${ports.client}`, `https://127.0.0.1:${ports.peer}`];
    const members = others.map((port, i) => `m${i}=https://127.0.0.1:${port}`);
    const flags = [
      ...[`--listen-client-urls=${client}`, `--advertise-client-urls=${client}`, `--listen-peer-urls=${peer}`],
      ...[`--initial-advertise-peer-urls=${peer}`, `--initial-cluster=${[`default=${peer}`, ...members].join()}`],
      ...files,
    ];
    const server = await ServerProcess.etcd({ ports, flags, waitUntilReady: false });
    started.push(server);
    return server;
  }

  it("accepts the same client certificates", async () => {
    const { ports } = await startEtcd([]);
    while ((await requestWithCertificate(ports.client, own)) === null) await sleep(50);
    const good: string[] = [];
    for (const [what, , shown] of rows)
      if ((await requestWithCertificate(ports.client, shown)) !== null) good.push(what);
    assert.deepEqual(good, acceptedAs("client"));
  });

  it("accepts the same peer certificates", async () => {
    const heardFrom = new Set<string>();
    const others: number[] = [];
    for (const [what, , shown] of rows) {
      const port = await freePort();
      const tls = { cert: chainPem(shown), key: shown[0]!.keyPem, ciphers: "DEFAULT@SECLEVEL=0" };
      const server = createServer(tls, (socket) => {
        socket.on("error", () => {});
        socket.once("data", () => {
          heardFrom.add(what);
          socket.destroy();
        });
      });
      server.on("tlsClientError", () => {});
      await new Promise<void>((resolve) => server.listen(port, "127.0.0.1", resolve));
      dialled.push(server);
      others.push(port);
    }
    await startEtcd(others);
    const expected = acceptedAs("server");
    const deadline = Date.now() + WAIT_TIMEOUT_MS;
    while (heardFrom.size < expected.length && Date.now() < deadline) await sleep(100);
    await sleep(DIALLING_MS);
    assert.deepEqual(
      rows.map(([what]) => what).filter((what) => heardFrom.has(what)),
      expected,
    );
  });
});
