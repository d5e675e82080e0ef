/** Tests with common HTTP/1.1 clients on real sockets. The curl tests are skipped if curl is not installed. */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { Agent, request } from "node:http";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import test from "node:test";
import { ManualTime, sweep } from "@quorate/platform/testing";
import { without } from "../../../../tests/harness/programs.ts";
import type { HttpExchange } from "../http/exchange.ts";
import { RpcServer } from "../index.ts";

const time = new ManualTime();

const LARGE = Buffer.alloc(sweep({ quick: 6_000_000, thorough: 20_000_000 }), "0123456789abcdefg");

let isWatchCancelled = false;

/**
 * Streams {@link LARGE} for /large, echoes bytes for /switch, streams endlessly for /watch, and otherwise responds with
 * the request body's size.
 */
function serve(exchange: HttpExchange): void {
  const { target } = exchange.request;
  if (target === "/large") {
    sendLarge(exchange);
    return;
  }
  if (target === "/switch") {
    const socket = exchange.switchTo({ connection: "upgrade", upgrade: "echo" })!;
    socket.on("data", (bytes: Buffer) => socket.write(bytes));
    return;
  }
  if (target === "/watch") {
    exchange.begin(200, {});
    exchange.send("watching");
    exchange.owner = {
      cancelled: () => {
        isWatchCancelled = true;
      },
    };
    return;
  }
  let bytes = 0;
  exchange.readBody({
    received: (piece) => {
      bytes += piece.length;
    },
    ended: () => exchange.respond(200, { "content-type": "text/plain" }, `${exchange.request.method} ${bytes}`),
  });
}

function sendLarge(exchange: HttpExchange): void {
  let at = 0;
  const goOn = (): void => {
    while (at < LARGE.length) {
      const piece = LARGE.subarray(at, at + 100_000);
      at += piece.length;
      if (!exchange.send(piece)) return;
    }
    exchange.end();
  };
  exchange.owner = { cancelled() {}, drained: goOn };
  exchange.begin(200, {});
  goOn();
}

async function withServer(run: (port: number, sockets: readonly Socket[]) => Promise<void>): Promise<void> {
  const server = new RpcServer({ methods: new Map(), clock: time, timers: time });
  const sockets: Socket[] = [];
  const listener = createServer((socket) => {
    sockets.push(socket);
    const accepted = { handler: serve, isTls: false, isTcp: true, headMs: 20_000 };
    server.acceptHttp1(socket, new Uint8Array(), accepted);
  });
  await new Promise<void>((resolve) => listener.listen(0, "127.0.0.1", resolve));
  try {
    await run((listener.address() as AddressInfo).port, sockets);
  } finally {
    server.close();
    listener.close();
  }
}

test("fetch receives responses of any length, and reuses its connections", () =>
  withServer(async (port, sockets) => {
    const url = `http://127.0.0.1:${port}`;
    for (const body of ["", "abc", LARGE]) {
      const answer = await fetch(url, { method: "PUT", body });
      assert.equal(await answer.text(), `PUT ${body.length}`);
    }
    const stream = new Blob([LARGE]).stream();
    const streamed = await fetch(url, { method: "POST", body: stream, duplex: "half" } as RequestInit);
    assert.equal(await streamed.text(), `POST ${LARGE.length}`);
    assert.ok(LARGE.equals(Buffer.from(await (await fetch(`${url}/large`)).arrayBuffer())));
    assert.ok(sockets.length < 5, `${sockets.length} connections for 5 requests`);
  }));

test("a connection can be switched to another protocol", () =>
  withServer(async (port) => {
    const agent = new Agent({ keepAlive: true });
    const asks = request({ port, path: "/switch", agent, headers: { connection: "upgrade", upgrade: "echo" } });
    asks.end();
    const socket = await new Promise<Socket>((resolve) => {
      asks.on("upgrade", (_response, upgraded: Socket) => resolve(upgraded));
    });
    socket.write("hello");
    assert.equal(String(await new Promise((resolve) => socket.once("data", resolve))), "hello");
    socket.destroy();

    const hasty = connect(port, "127.0.0.1");
    hasty.write("GET /switch HTTP/1.1\r\nHost: a\r\n\r\nhello");
    let heard = "";
    while (!heard.endsWith("hello")) heard += String(await new Promise((resolve) => hasty.once("data", resolve)));
    assert.match(heard, /^HTTP\/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: echo\r\n\r\nhello$/);
    hasty.destroy();
  }));

test("the disconnect of a half-closed client is detected even if nothing is sent to it", () =>
  withServer(async (port) => {
    const client = connect({ port, host: "127.0.0.1", allowHalfOpen: true });
    client.end("GET /watch HTTP/1.1\r\nHost: a\r\n\r\n");
    await new Promise((resolve) => client.once("data", resolve));
    client.resetAndDestroy();
    await time.passUntil("the watch is cancelled", () => isWatchCancelled, 1000);
  }));

function curl(args: readonly string[], input: Buffer | null = null): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const options = { encoding: "buffer", maxBuffer: 2 * LARGE.length, timeout: 60_000 } as const;
    const child = execFile("curl", ["-sS", ...args], options, (error, stdout) =>
      error === null ? resolve(stdout) : reject(error),
    );
    child.stdin!.end(input ?? "");
  });
}

test("curl sends and gets bodies of any length", { skip: without("curl") }, () =>
  withServer(async (port) => {
    const url = `http://127.0.0.1:${port}`;
    assert.equal(String(await curl(["-d", "abc", url])), "POST 3");
    assert.equal(String(await curl(["-T", "-", url], LARGE)), `PUT ${LARGE.length}`);
    assert.equal(
      String(await curl(["-H", "Expect: 100-continue", "--data-binary", "@-", url], LARGE)),
      `POST ${LARGE.length}`,
    );
    assert.equal(String(await curl(["--http1.0", "-d", "abc", url])), "POST 3");
    assert.equal(String(await curl(["--http2", url])), "GET 0");
    assert.match(String(await curl(["-I", url])), /^HTTP\/1.1 200 OK\r\n.*content-length: 6\r\n/s);
    for (const version of ["--http1.0", "--http1.1"]) assert.ok(LARGE.equals(await curl([version, `${url}/large`])));
  }),
);
