import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { networkInterfaces, tmpdir } from "node:os";
import { join } from "node:path";
import { Duplex } from "node:stream";
import { after, type TestContext, test } from "node:test";
import { connect as connectTls } from "node:tls";
import { MachineClock } from "@quorate/host/system/clock";
import { Credentials } from "@quorate/host/tls/credentials";
import { NEVER_MS } from "@quorate/lifecycle/pki/renewal";
import { silentLog } from "@quorate/platform";
import { ManualTime, turns, until } from "@quorate/platform/testing";
import { type ConnectionUse, type HttpExchange, type HttpHandler, RpcServer } from "@quorate/rpc";
import { tlsConfigFrom } from "../../../host/src/testing/certificates.ts";
import { freePort } from "../../../local-cluster/src/free-ports.ts";
import type { ServiceUrl } from "../../../membership/src/urls.ts";
import { TlsAcceptor } from "../tls/acceptor.ts";
import { makeSelfSigned } from "../tls/self-signed.ts";
import { ConnectionLimiter } from "./connection-limiter.ts";
import { type ClientHandlers, Listener } from "./listener.ts";

const directory = mkdtempSync(join(tmpdir(), "listener-"));
after(() => rmSync(directory, { recursive: true }));
const hasIpv6 = Object.values(networkInterfaces()).some((each) => each?.some(({ address }) => address === "::1"));
let count = 0;
const time = new ManualTime();
const rpc = new RpcServer({ methods: new Map(), clock: time, timers: time });

/** Returns a function that counts the bytes which this process has read from connections that it accepts from now on. */
function countReadBytes(t: TestContext): () => number {
  const sockets: Socket[] = [];
  const accepted = (message: unknown): void => void sockets.push((message as { socket: Socket }).socket);
  subscribe("net.server.socket", accepted);
  t.after(() => unsubscribe("net.server.socket", accepted));
  return () => sockets.reduce((sum, { bytesRead }) => sum + bytesRead, 0);
}

/** The activity of a connection with a call in progress. */
const IN_USE: ConnectionUse = { streamCount: 1, idleSinceMs: 0, hasAsked: true };

/** Answers requests over HTTP/1.1 by `handler`. */
function answering(handler: HttpHandler): ClientHandlers["http"] {
  return (socket, received, terms) => {
    rpc.acceptHttp1(socket, received, { handler, isTls: "encrypted" in socket, ...terms });
  };
}

function sayHere(exchange: HttpExchange): void {
  exchange.respond(200, {}, "here");
}

/** A listener whose gRPC connections are kept for the test to look at. */
async function listening(
  decideMs: number,
): Promise<{ listener: Listener; path: string; grpc: Buffer[]; open: () => void }> {
  const path = join(directory, `${count++}`);
  const grpc: Buffer[] = [];
  const url: ServiceUrl = { scheme: "unix", host: "", port: 0, path, text: `unix://${path}` };
  const handlers = {
    grpc: (_socket: Socket, received: Buffer) => {
      grpc.push(received);
      return IN_USE;
    },
    http: answering(sayHere),
  };
  const listener = new Listener([url], null, silentLog, { decideMs });
  await listener.listen();
  return { listener, path, grpc, open: () => listener.open(handlers) };
}

interface Client {
  readonly socket: Socket;
  readonly received: () => string;
  readonly closed: Promise<void>;
}

function client(path: string, says: string | Buffer): Client {
  const socket = connect(path);
  let received = "";
  socket.on("data", (chunk) => {
    received += chunk.toString("latin1");
  });
  socket.on("error", () => {});
  const closed = new Promise<void>((resolve) => socket.on("close", () => resolve()));
  if (says.length > 0) socket.write(says);
  return { socket, received: () => received, closed };
}

function untilRead(readBytes: () => number, ...clients: readonly Client[]): Promise<void> {
  const sentBytes = clients.reduce((sum, { socket }) => sum + socket.bytesWritten, 0);
  return until("the server has read it all", () => readBytes() === sentBytes);
}

// covers: H2-23, H2-24, SA-24
for (const [what, says, answer] of [
  ["says half of what HTTP/2 begins with", "PRI * HT", /^$/],
  ["begins HTTP/2 with a mistake", "INVALID CONNECTION PREFACE\r\n\r\n", /^$/],
  ["sends half a head", "GET /health HTTP/1.1\r\nHost:", /^HTTP\/1.1 408/],
  ["sends half a body", "POST /health HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nab", /^HTTP\/1.1 200/],
] as const) {
  test(`a connection that ${what} and then stalls is closed`, async (t) => {
    const readBytes = countReadBytes(t);
    const { listener, path, open } = await listening(60);
    open();
    const { closed, received, socket } = client(path, says);
    await until("it is read", () => readBytes() === says.length);
    // Node times the protocol detection, and the test's clock times what follows.
    time.pass(10_000);
    await closed;
    assert.equal(socket.errored, null);
    assert.match(received(), answer);
    listener.stop();
  });
}

test("a connection that has sent nothing yet is served whenever it sends a request", async () => {
  const { listener, path, open } = await listening(30);
  open();
  const [early, half] = [client(path, ""), client(path, "PRI")];
  // Once this connection has timed out, the silent one would have too.
  await half.closed;
  early.socket.write(HTTP1);
  await early.closed;
  assert.match(early.received(), /here$/);
  listener.stop();
});

test("request headers may contain a 60 KB token", async () => {
  const { listener, path, open } = await listening(60_000);
  open();
  const token = "j".repeat(60_000);
  const asks = `GET /health HTTP/1.1\r\nHost: a\r\nConnection: close\r\nAuthorization: ${token}\r\n\r\n`;
  const { closed, received } = client(path, asks);
  await closed;
  assert.match(received(), /^HTTP\/1.1 200/);
  listener.stop();
});

test("connections wait until the member is ready, and then each is served by its protocol", async (t) => {
  const readBytes = countReadBytes(t);
  const { listener, path, grpc, open } = await listening(60);
  const plain = client(path, "GET /health HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
  const preface = client(path, "PRI * HTTP/2.0\r\n\r\nSM");
  const tls = client(path, "\x16\x03\x01");
  await untilRead(readBytes, plain, preface, tls);
  await turns();
  assert.equal(plain.received(), "");
  open();
  await plain.closed;
  assert.match(plain.received(), /^HTTP\/1.1 200.*here$/s);
  await tls.closed;
  assert.deepEqual(
    grpc.map((each) => each.toString("latin1")),
    ["PRI * HTTP/2.0\r\n\r\nSM"],
  );
  listener.stop();
  listener.destroyAll();
  await preface.closed;
});

test("when all slots are taken HTTP/2 is rejected, and HTTP/1.1 is still served", async () => {
  const path = join(directory, `${count++}`);
  const url: ServiceUrl = { scheme: "unix", host: "", port: 0, path, text: `unix://${path}` };
  const limiter = new ConnectionLimiter({
    endpoint: "client",
    slots: 1,
    overflowSlots: 1,
    clock: time,
    log: silentLog,
    advice: {},
    graceMs: 0,
  });
  const listener = new Listener([url], null, silentLog, { limiter });
  await listener.listen();
  const seated = Promise.withResolvers<void>();
  listener.open({
    grpc: () => {
      seated.resolve();
      return IN_USE;
    },
    http: answering(sayHere),
  });
  const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
  const first = client(path, preface);
  await seated.promise;
  const second = client(path, preface);
  await second.closed;
  // GOAWAY (7) on stream 0 with ENHANCE_YOUR_CALM (11).
  assert.equal(second.received(), "\0\0\x1c\x07\0\0\0\0\0\0\0\0\0\0\0\0\x0btoo many connections");
  const unfinished = client(path, "GET /health HTTP/1.1\r\nHost:");
  await new Promise((resolve) => unfinished.socket.once("connect", resolve));
  const asking = client(path, "GET /health HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
  await asking.closed;
  await unfinished.closed;
  assert.match(asking.received(), /here$/);
  assert.equal(limiter.rejectedCount, 2);
  listener.stop();
  listener.destroyAll();
  await first.closed;
});

test("a pipelined request in progress protects its connection from eviction", async () => {
  const path = join(directory, `${count++}`);
  const url: ServiceUrl = { scheme: "unix", host: "", port: 0, path, text: `unix://${path}` };
  const limiter = new ConnectionLimiter({
    endpoint: "client",
    slots: 1,
    overflowSlots: 0,
    clock: time,
    log: silentLog,
    advice: {},
  });
  const listener = new Listener([url], null, silentLog, { limiter });
  await listener.listen();
  const slow = Promise.withResolvers<() => void>();
  listener.open({
    http: answering((exchange) => {
      const { target } = exchange.request;
      const answer = (): void => exchange.respond(200, {}, `this is ${target}`);
      if (target === "/slow") slow.resolve(answer);
      else answer();
    }),
  });
  const pipelining = client(
    path,
    "GET /fast HTTP/1.1\r\nHost: a\r\n\r\nGET /slow HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n",
  );
  const answer = await slow.promise;
  await until("the first response", () => pipelining.received().includes("this is /fast"));
  await client(path, "").closed;
  answer();
  await pipelining.closed;
  assert.match(pipelining.received(), /this is \/slow$/);
  listener.stop();
});

test("a socket file in use by another process is kept, and a stale one is replaced", async () => {
  const { listener, path, open } = await listening(60_000);
  open();
  const url: ServiceUrl = { scheme: "unix", host: "", port: 0, path, text: `unix://${path}` };
  await assert.rejects(new Listener([url], null, silentLog).listen(), {
    message: `listen unix ${path}: bind: address already in use`,
  });
  const { closed, received } = client(path, "GET /health HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
  await closed;
  assert.match(received(), /here$/);
  listener.stop();

  // A killed process leaves its socket file.
  const script = `require("net").createServer().listen(${JSON.stringify(path)}, () => process.kill(process.pid, "SIGKILL"))`;
  spawnSync(process.execPath, ["-e", script]);
  assert.ok(existsSync(path));
  const next = new Listener([url], null, silentLog);
  await next.listen();
  next.stop();
});

test("a listener on all IPv4 addresses, or on any address, is reached by IPv6 as well", async (context) => {
  for (const host of ["0.0.0.0", "::", ""]) {
    const port = await freePort();
    const listener = new Listener([{ scheme: "http", host, port, path: "", text: "" }], null, silentLog);
    await listener.listen();
    for (const address of hasIpv6 ? ["127.0.0.1", "::1"] : ["127.0.0.1"]) {
      const socket = connect(port, address);
      await once(socket, "connect");
      socket.destroy();
    }
    await assert.rejects(
      new Listener([{ scheme: "http", host, port, path: "", text: "" }], null, silentLog).listen(),
      /^Error: listen tcp .*: bind: address already in use$/,
    );
    listener.stop();
    listener.destroyAll();
  }
  if (!hasIpv6) context.diagnostic("this machine has no IPv6");
});

test("0.0.0.0 is served where another process has the port for IPv6, and :: is not", async (context) => {
  if (process.platform !== "linux") return context.skip("elsewhere, :: can be bound beside ::1");
  if (!hasIpv6) return context.skip("this machine has no IPv6");
  const port = await freePort();
  const other = createServer().listen({ port, host: "::1" });
  await once(other, "listening");
  const listenerAt = (host: string): Listener =>
    new Listener([{ scheme: "http", host, port, path: "", text: "" }], null, silentLog);
  await assert.rejects(listenerAt("::").listen(), /address already in use/);
  const listener = listenerAt("0.0.0.0");
  await listener.listen();
  listener.stop();
  other.close();
});

test("0.0.0.0 binds only IPv4 if another listen URL has an IPv6 address with that port", async (context) => {
  const port = await freePort();
  const otherUrls: ServiceUrl[] = ["0.0.0.0", "::1"].map((host) => ({
    scheme: "http",
    host,
    port,
    path: "",
    text: "",
  }));
  const listeners = otherUrls.map((url) => new Listener([url], null, silentLog, { otherUrls }));
  await listeners[0]!.listen();
  if (hasIpv6) await listeners[1]!.listen();
  else context.diagnostic("this machine has no IPv6");
  for (const listener of listeners) listener.stop();
});

test("a peer's request has no timeout, except for its headers", async (t) => {
  const readBytes = countReadBytes(t);
  const path = join(directory, `${count++}`);
  const url: ServiceUrl = { scheme: "unix", host: "", port: 0, path, text: `unix://${path}` };
  const listener = new Listener([url], null, silentLog, { decideMs: 60 });
  await listener.listen();
  const slow = client(path, "POST / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: 200000\r\n\r\n");
  // Node times these connections. A head that is read before the listener opens cannot be late.
  await untilRead(readBytes, slow);
  listener.open({
    raw: (request, response) => {
      let bytes = 0;
      request.on("data", (chunk: Buffer) => {
        bytes += chunk.length;
      });
      request.on("end", () => response.end(`${bytes} bytes`));
    },
  });
  // Once these have timed out, the earlier request would have too.
  for (const says of ["", HTTP2, "GET / HTTP/1.1\r\nHost:"]) await client(path, says).closed;
  slow.socket.write(Buffer.alloc(200_000));
  await slow.closed;
  assert.match(slow.received(), /200000 bytes/);
  listener.stop();
});

/** Returns a TLS acceptor like that of a member's client port. */
function selfSignedAcceptor(): TlsAcceptor {
  const { certificatePem, keyPem } = makeSelfSigned({
    hosts: [],
    issuedAtMs: Date.now() - 1000,
    notAfterMs: NEVER_MS,
  });
  const [cert, key] = [join(directory, "cert.pem"), join(directory, "key.pem")];
  writeFileSync(cert, certificatePem);
  writeFileSync(key, keyPem);
  const clock = new MachineClock();
  const config = tlsConfigFrom("client", `--cert-file=${cert}`, `--key-file=${key}`);
  return new TlsAcceptor(new Credentials(config, clock, silentLog), {
    endpoint: "client",
    protocols: ["h2", "http/1.1"],
    handshakeMs: 60_000,
    clock,
    timers: new ManualTime(),
    log: silentLog,
  });
}

/** Sends data over TLS, and resolves with the response when the connection closes. */
async function converse(
  path: string,
  protocols: readonly string[] | undefined,
  says: string,
): Promise<{ received: string; isSecure: boolean }> {
  const offered = protocols === undefined ? {} : { ALPNProtocols: [...protocols] };
  const socket = connectTls({ path, rejectUnauthorized: false, ...offered });
  let received = "";
  let isSecure = false;
  socket.on("secureConnect", () => {
    isSecure = true;
  });
  socket.on("data", (chunk: Buffer) => {
    received += chunk.toString("latin1");
  });
  socket.on("error", () => {});
  const closed = new Promise<void>((resolve) => socket.on("close", () => resolve()));
  socket.write(says);
  await closed;
  return { received, isSecure };
}

const HTTP1 = "GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
const HTTP2 = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

// covers: H2-23
test("a connection must use the protocol negotiated by ALPN", async () => {
  const path = join(directory, `${count++}`);
  const url: ServiceUrl = { scheme: "unixs", host: "", port: 0, path, text: `unixs://${path}` };
  const listener = new Listener([url], selfSignedAcceptor(), silentLog);
  await listener.listen();
  listener.open({
    grpc: (socket) => {
      socket.end("grpc");
      return IN_USE;
    },
    http: answering(sayHere),
  });
  for (const [protocols, says, answer] of [
    [["h2"], HTTP2, /^grpc$/],
    [["h2"], HTTP1, /^$/],
    [["http/1.1"], HTTP1, /here$/],
    [["http/1.1"], HTTP2, /^$/],
    [undefined, HTTP2, /^grpc$/],
    [undefined, HTTP1, /here$/],
  ] as const) {
    const { received } = await converse(path, protocols, says);
    assert.match(received, answer, `${protocols ?? "nothing"} was negotiated`);
  }
  listener.stop();
});

test("when all slots are taken gRPC clients are rejected before their TLS handshake, and /health still responds", async () => {
  const path = join(directory, `${count++}`);
  const urls = ["unixs", "unix"].map(
    (scheme) => ({ scheme, host: "", port: 0, path, text: `${scheme}://${path}` }) as ServiceUrl,
  );
  const limiter = new ConnectionLimiter({
    endpoint: "client",
    slots: 1,
    overflowSlots: 3,
    clock: time,
    log: silentLog,
    advice: {},
  });
  const listener = new Listener(urls, selfSignedAcceptor(), silentLog, { limiter });
  await listener.listen();
  const seated = Promise.withResolvers<void>();
  listener.open({
    grpc: (socket) => {
      if ("encrypted" in socket) socket.end("here");
      else seated.resolve();
      return IN_USE;
    },
    http: answering(sayHere),
  });
  const first = client(path, HTTP2);
  await seated.promise;
  assert.deepEqual(await converse(path, ["h2"], HTTP2), { received: "", isSecure: false });
  assert.match((await converse(path, ["h2", "http/1.1"], HTTP2)).received, /here$/);
  assert.match((await converse(path, ["http/1.1"], HTTP1)).received, /here$/);
  assert.equal(limiter.rejectedCount, 1);
  listener.stop();
  listener.destroyAll();
  await first.closed;
});

test("a client that stalls in its TLS handshake is evicted for a new one", async () => {
  const path = join(directory, `${count++}`);
  const urls = ["unixs", "unix"].map(
    (scheme) => ({ scheme, host: "", port: 0, path, text: `${scheme}://${path}` }) as ServiceUrl,
  );
  const options = {
    endpoint: "client",
    slots: 1,
    overflowSlots: 0,
    clock: time,
    log: silentLog,
    advice: {},
    graceMs: 0,
  };
  const listener = new Listener(urls, selfSignedAcceptor(), silentLog, { limiter: new ConnectionLimiter(options) });
  await listener.listen();
  listener.open({ http: answering(sayHere) });
  const hello = await new Promise<Buffer>((resolve) => {
    connectTls({ socket: new Duplex({ read: () => {}, write: (chunk: Buffer) => resolve(chunk) }) });
  });
  const stopping = client(path, hello);
  await until("the handshake has begun", () => stopping.received() !== "");
  const { received, closed } = client(path, HTTP1);
  await closed;
  assert.match(received(), /here$/);
  await stopping.closed;
  listener.stop();
});

const LINUX_ONLY = { skip: process.platform !== "linux" && "accepting in batches needs Linux" };

test("a busy event loop serves a burst in far fewer turns than there are connections", LINUX_ONLY, async (t) => {
  const turnCount = await serveBurst(t, 1000);
  assert.ok(turnCount < 60, `${turnCount} turns`);
});

test("a burst of more short requests than there are slots is served whole", LINUX_ONLY, async (t) => {
  await serveBurst(t, 12);
});

/** Opens 120 connections while turns take 15 ms, asserts that all get a response, and returns the number of turns. */
async function serveBurst(t: TestContext, slots: number): Promise<number> {
  const limiter = new ConnectionLimiter({
    endpoint: "client",
    slots,
    overflowSlots: 8,
    clock: time,
    log: silentLog,
    advice: {},
  });
  const listener = new Listener([{ scheme: "http", host: "127.0.0.1", port: 0, path: "", text: "" }], null, silentLog, {
    limiter,
  });
  await listener.listen();
  const addresses = new Set<string | undefined>();
  listener.open({
    http: (socket) => {
      addresses.add(socket.remoteAddress);
      socket.end("here");
    },
  });
  t.mock.method(performance, "now", () => time.nowMs);
  let isServed = false;
  const all = Promise.all(Array.from({ length: 120 }, () => connect(listener.port, "127.0.0.1").end(HTTP1).toArray()));
  const served = all.finally(() => {
    isServed = true;
    listener.stop();
  });
  let turnCount = 0;
  for (; !isServed; await turns(1)) {
    turnCount++;
    time.pass(15);
  }
  const responses = await served;
  assert.deepEqual([new Set(responses.map(String)), addresses], [new Set(["here"]), new Set(["127.0.0.1"])]);
  return turnCount;
}
