/** The log lines about slow calls and about requests between members: client, method, sizes and time. */
import assert from "node:assert/strict";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { PutRequest } from "@quorate/api/messages";
import { freePorts, ServerProcess, until } from "./harness/processes.ts";
import { Calls } from "./harness/rpc.ts";

type Line = Readonly<Record<string, unknown>>;

/** Waits for the first log line with this message that matches `isMeant`. */
function logged(server: ServerProcess, message: string, isMeant: (line: Line) => boolean): Promise<Line> {
  return until(`the log says ${message}`, () => server.logged(message).find(isMeant));
}

test("a slow call is logged with its client, sizes and duration, but not its contents", async () => {
  const server = await ServerProcess.quorate({ flags: ["--warning-unary-request-duration=1ns"] });
  const calls = new Calls(server.ports.client);
  try {
    const [key, value] = ["secret-key", "secret-value"];
    await calls.put(key, value);
    const line = await logged(server, "request stats", (each) => each["response type"] === "/etcdserverpb.KV/Put");
    assert.equal(line.level, "warn");
    assert.match(String(line.remote), /^127\.0\.0\.1:\d+$/);
    assert.match(String(line["time spent"]), /^[\d.]+(µs|ms|s)$/);
    assert.equal(line["request size"], PutRequest.encode({ key: Buffer.from(key), value: Buffer.from(value) }).length);
    assert.ok(Number(line["response size"]) > 0);
    assert.doesNotMatch(server.log, /secret/);
  } finally {
    calls.close();
    await server.dispose();
  }
});

test("at debug level every incoming and outgoing peer request is logged", async () => {
  const other = createServer((_request, response) => response.writeHead(404).end());
  await new Promise<void>((resolve) => other.listen(0, "127.0.0.1", resolve));
  const url = `http://127.0.0.1:${(other.address() as AddressInfo).port}`;
  const ports = await freePorts();
  const own = `http://127.0.0.1:${ports.peer}`;
  const flags = ["--log-level=debug", `--initial-cluster=default=${own},other=${url}`];
  const server = await ServerProcess.quorate({ ports, flags, waitUntilReady: false });
  try {
    const outgoing = await logged(server, "peer request", (each) => String(each.path).startsWith("/raft/stream/"));
    assert.deepEqual([outgoing.direction, outgoing.remote, outgoing.status], ["outgoing", url, 404]);
    assert.equal((await fetch(`${own}/version`)).status, 200);
    const incoming = await logged(server, "peer request", (each) => each.direction === "incoming");
    assert.deepEqual([incoming.method, incoming.path, incoming.status], ["GET", "/version", 200]);
    assert.match(String(incoming.remote), /^127\.0\.0\.1:\d+$/);
  } finally {
    await server.dispose();
    other.close();
  }
});
