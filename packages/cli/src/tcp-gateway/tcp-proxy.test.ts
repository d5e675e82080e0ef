import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import dns from "node:dns";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { buffer, text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { silentLog } from "@quorate/platform";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import { turns, until } from "@quorate/platform/testing";
import { DIAL_TIMEOUT_MS, HALF_CLOSED_IDLE_MS, TcpProxy } from "./tcp-proxy.ts";

const HOST = "127.0.0.1";
const RETRY_DELAY_MS = 600_000;

async function member(t: TestContext, serve: (socket: Socket) => void, port = 0): Promise<Server & { port: number }> {
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    t.after(() => socket.destroy());
    serve(socket.on("error", () => {}));
  });
  t.after(() => server.close());
  await once(server.listen(port, HOST), "listening");
  return Object.assign(server, { port: (server.address() as AddressInfo).port });
}

async function proxyTo(t: TestContext, members: readonly { host?: string; port: number }[], connectionsMax = 100) {
  const timers = new ManualPlatform();
  const logged: string[] = [];
  const note = (message: string): void => void logged.push(message);
  const log = Object.assign(Object.create(silentLog), { info: note, warn: note });
  const endpoints = members.map(({ host = HOST, port }) => ({ host, port }));
  const random = new SeededRandom(1);
  const proxy = new TcpProxy({ endpoints, retryDelayMs: RETRY_DELAY_MS, connectionsMax, timers, random, log });
  t.after(() => proxy.close());
  const { port } = await proxy.listen(HOST, 0);
  const dial = (): Socket => {
    const socket = connect({ host: HOST, port, allowHalfOpen: true }).on("error", () => {});
    t.after(() => socket.destroy());
    return socket;
  };
  const ask = async (count: number): Promise<string> => {
    let answers = "";
    for (let i = 0; i < count; i++) answers += (await text(dial().end())) || "-";
    return answers;
  };
  return { timers, logged, dial, ask };
}

test("a member that is down is skipped until a probe finds it back", async (t) => {
  const [a, b] = [await member(t, (socket) => socket.end("a")), await member(t, (socket) => socket.end("b"))];
  const { timers, logged, ask } = await proxyTo(t, [a, b]);
  assert.equal(await ask(4), "abab");
  b.close();
  assert.equal(await ask(4), "aaaa");
  assert.deepEqual(logged, ["deactivated endpoint"]);
  timers.pass(RETRY_DELAY_MS);
  await until("a probe fails", () => logged.some((message) => message.startsWith("failed to activate")));
  await member(t, (socket) => socket.end("b"), b.port);
  assert.equal(await ask(4), "aaaa");
  timers.pass(RETRY_DELAY_MS);
  await until("a probe succeeds", () => logged.includes("activated"));
  assert.match(await ask(4), /^(abab|baba)$/);
});

test("the addresses of one name take turns", { skip: process.platform !== "linux" && "needs 127.0.0.2" }, async (t) => {
  const { port } = await member(t, (socket) => socket.end("a"));
  const other = createServer((socket) => socket.end("b")).listen(port, "127.0.0.2");
  t.after(() => other.close());
  await once(other, "listening");
  const { ask } = await proxyTo(t, [{ host: "members.test", port }]);
  const addresses = [HOST, "127.0.0.2"].map((address) => ({ address, family: 4 }));
  t.mock.method(dns, "lookup", (_host: string, _options: object, found: (error: null, all: object) => void) =>
    setImmediate(found, null, addresses),
  );
  assert.equal(await ask(4), "abab");
});

test("without any member clients are disconnected, and are served as soon as one is back", async (t) => {
  const a = await member(t, (socket) => socket.end("a"));
  const { ask } = await proxyTo(t, [a]);
  a.close();
  assert.equal(await ask(2), "--");
  await member(t, (socket) => socket.end("a"), a.port);
  assert.equal(await ask(1), "a");
});

test("a connection attempt that takes too long is given up for the next member", async (t) => {
  const members = [await member(t, (socket) => socket.end("a")), await member(t, (socket) => socket.end("b"))];
  const { timers, logged, ask } = await proxyTo(t, members);
  const after = timers.after.bind(timers);
  // The time passes as soon as the dial has begun, before its connection can be established.
  t.mock.method(timers, "after").mock.mockImplementationOnce((delayMs, fire) => {
    queueMicrotask(() => timers.pass(DIAL_TIMEOUT_MS));
    return after(delayMs, fire);
  });
  assert.equal(await ask(1), "b");
  assert.deepEqual(logged, ["deactivated endpoint"]);
});

test("a client that has half-closed receives the whole response", async (t) => {
  const echo = await member(t, (socket) => {
    const chunks: Buffer[] = [];
    socket.on("data", (chunk: Buffer) => chunks.push(chunk)).on("end", () => socket.end(Buffer.concat(chunks)));
  });
  const { dial } = await proxyTo(t, [echo]);
  const sent = randomBytes(8 << 20);
  assert.ok(sent.equals(await buffer(dial().end(sent))));
});

test("a half-closed connection stays while data flows, and is closed when it is silent", async (t) => {
  const sockets: Socket[] = [];
  const { timers, dial } = await proxyTo(t, [await member(t, (socket) => sockets.push(socket.resume()))]);
  const client = dial().end();
  // One timer is that of the probes.
  await until("the half-close has arrived", () => sockets[0]?.readableEnded === true && timers.timerCount === 2);
  for (const word of ["one", "two"]) {
    sockets[0]!.write(word);
    assert.equal(String(await once(client, "data")), word);
    timers.pass(HALF_CLOSED_IDLE_MS);
  }
  timers.pass(HALF_CLOSED_IDLE_MS);
  await once(client, "close");
});

test("a reset on one side closes the other side", async (t) => {
  const sockets: Socket[] = [];
  const { dial } = await proxyTo(t, [await member(t, (socket) => sockets.push(socket.resume()))]);
  const first = dial();
  await until("the first is connected", () => sockets.length === 1 && !first.connecting);
  first.resetAndDestroy();
  await once(sockets[0]!, "end");
  const second = dial().resume();
  await until("the second is connected", () => sockets.length === 2);
  sockets[1]!.resetAndDestroy();
  await once(second, "end");
});

test("a client that does not read applies backpressure to its member, and loses nothing", async (t) => {
  const chunk = Buffer.alloc(1 << 20);
  const chunksMax = 128;
  let written = 0;
  const flood = await member(t, (socket) => {
    const write = (): void => void (written++ < chunksMax ? socket.write(chunk, write) : socket.end());
    write();
  });
  const client = (await proxyTo(t, [flood])).dial();
  await until("the member writes", () => written > 0);
  for (let before = 0; before < written; await turns(200)) before = written;
  // The kernel's buffers of four sockets hold some.
  assert.ok(written < chunksMax / 2, `${written} MiB`);
  await once(client.resume(), "end");
  assert.equal(client.bytesRead, chunksMax << 20);
});

test("clients beyond the limit are disconnected, until another has left", async (t) => {
  const greeter = await member(t, (socket) => socket.pipe(socket).write("a"));
  const { logged, dial, ask } = await proxyTo(t, [greeter], 1);
  const first = dial();
  await once(first, "data");
  assert.equal(await ask(1), "-");
  assert.deepEqual(logged, ["rejected a client: too many connections"]);
  first.destroy();
  while ((await ask(1)) !== "a");
});
