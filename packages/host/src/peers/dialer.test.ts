import assert from "node:assert/strict";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { ManualTime, turns } from "@quorate/platform/testing";
import { noCredentials } from "../testing/certificates.ts";
import { PeerClient } from "./peer-client.ts";

test("outgoing connections use the configured source address", async (context) => {
  if (process.platform !== "linux") return context.skip("only Linux has all of 127.0.0.0/8");
  const callers: (string | undefined)[] = [];
  const server = createServer((request, response) => {
    callers.push(request.socket.remoteAddress);
    response.end('{"etcdserver":"3.7.1"}');
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  try {
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    for (const localAddress of ["127.0.0.9", null]) {
      const options = { tls: noCredentials(), electionTimeoutMs: 1000, timers: new ManualTime(), localAddress };
      assert.equal((await new PeerClient(options).version([url], 5000)).kind, "answered");
    }
    assert.deepEqual(callers, ["127.0.0.9", "127.0.0.1"]);
  } finally {
    server.close();
  }
});

test("the timeout applies separately to connecting and responding, so a member on a slow link does not appear to be down", async (t) => {
  const timers = new ManualTime();
  let answerMs = 900;
  const server = createServer(async (_, response) => {
    timers.pass(answerMs);
    await turns();
    response.end('{"etcdserver":"3.7.1"}');
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  t.after(() => server.close());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const ask = async (): Promise<string> => {
    const pending = new PeerClient({ tls: noCredentials(), electionTimeoutMs: 1000, timers }).version([url], 1000);
    timers.pass(900);
    return (await pending).kind;
  };
  assert.equal(await ask(), "answered");
  answerMs = 1100;
  assert.equal(await ask(), "unreachable");
});

test("periodic requests share a connection, and are repeated if the peer has closed it", async (t) => {
  const ports: unknown[] = [];
  const server = createServer(({ socket }, response) => {
    if (ports.push(socket.remotePort) === 20) socket.destroy();
    else response.end('{"etcdserver":"3.7.1"}');
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  t.after(() => server.close().closeAllConnections());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const client = new PeerClient({ tls: noCredentials(), electionTimeoutMs: 1000, timers: new ManualTime() });
  for (let i = 0; i < 20; i++) assert.equal((await client.version([url], 1000)).kind, "answered");
  assert.equal(new Set(ports.slice(0, 20)).size, 1);
  assert.equal(ports.length, 21);
});

test("a connection and a response that arrived during a pause are used, although their timeouts are due", async (t) => {
  const timers = new ManualTime();
  // Node's timers, too, run after this phase of the event loop, and before sockets are read again.
  const pause = (): void => void setImmediate(() => timers.pass(5000));
  const server = createServer((_, response) => response.end('{"etcdserver":"3.7.1"}', pause));
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  t.after(() => server.close());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  await turns(1);
  const pending = new PeerClient({ tls: noCredentials(), electionTimeoutMs: 1000, timers }).version([url], 1000);
  await new Promise(process.nextTick);
  timers.pass(5000);
  assert.equal((await pending).kind, "answered");
});
