import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { PassThrough } from "node:stream";
import { type TestContext, test } from "node:test";
import { connect as connectTls, TLSSocket } from "node:tls";
import { directWriter, SharedReadBuffer } from "./socket-fast-path.ts";

async function socketPair(t: TestContext): Promise<{ client: Socket; accepted: Socket }> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const client = connect((server.address() as AddressInfo).port, "127.0.0.1");
  const [accepted] = (await once(server, "connection")) as [Socket];
  server.close();
  t.after(() => {
    client.destroy();
    accepted.destroy();
  });
  return { client, accepted };
}

/** An anonymous cipher needs no certificate. */
async function tlsPair(t: TestContext): Promise<{ client: Socket; accepted: Socket }> {
  const plain = await socketPair(t);
  const options = { ciphers: "aNULL:@SECLEVEL=0", maxVersion: "TLSv1.2", rejectUnauthorized: false } as const;
  const accepted = new TLSSocket(plain.accepted, { ...options, isServer: true });
  const client = connectTls({ ...options, socket: plain.client });
  await once(client, "secureConnect");
  return { client, accepted };
}

function patternOf(sizeBytes: number, salt: number): Buffer {
  const bytes = Buffer.allocUnsafe(sizeBytes);
  for (let i = 0; i < sizeBytes; i++) bytes[i] = (i % 251) + salt;
  return bytes;
}

test("sockets that share a read buffer get their own bytes in order, across pauses", async (t) => {
  const readBuffer = new SharedReadBuffer();
  const transfers = [socketPair, socketPair, socketPair, tlsPair, tlsPair].map(async (pairOf, salt) => {
    const { client, accepted } = await pairOf(t);
    const chunks: Buffer[] = [];
    const keep = (chunk: Buffer): void => {
      assert.equal(accepted.isPaused(), false);
      accepted.emit("kept");
      if (chunks.push(chunk) % 3 > 0) return;
      accepted.pause();
      setImmediate(() => accepted.resume());
    };
    // The listener of "data" owns its chunks, and the reader only borrows them.
    accepted.on("data", keep);
    assert.equal(readBuffer.attach(accepted, { receive: (chunk) => keep(Buffer.from(chunk)) }), true);
    const sent = patternOf(1_000_000, salt);
    for (let at = 0; at < 100_000; at += 1000) {
      client.write(sent.subarray(at, at + 1000));
      await once(accepted, "kept");
    }
    client.end(sent.subarray(100_000));
    await once(accepted, "end");
    assert.ok(Buffer.concat(chunks).equals(sent));
  });
  await Promise.all(transfers);
});

test("direct writes stop when the socket is full, and never overtake queued writes", async (t) => {
  const { client, accepted } = await socketPair(t);
  const write = directWriter(accepted);
  const block = patternOf(100_003, 0);
  assert.equal(write(block, 10), 10);
  const sent = [block.subarray(0, 10)];
  while (accepted.writableLength === 0) {
    const written = write(block, block.length);
    if (written < block.length) accepted.write(block.subarray(written));
    sent.push(block);
  }
  assert.equal(write(block, 1), 0);
  accepted.end();
  assert.ok(Buffer.concat(await client.toArray()).equals(Buffer.concat(sent)));
});

test("a direct write to a destroyed socket writes nothing, even once its descriptor is reused", async (t) => {
  const { accepted } = await socketPair(t);
  const write = directWriter(accepted);
  accepted.destroy();
  await socketPair(t);
  assert.equal(write(Buffer.from("x"), 1), 0);
});

test("a socket without Node's private properties is read and written as usual", async () => {
  const socket = new PassThrough() as unknown as Socket;
  assert.equal(new SharedReadBuffer().attach(socket, { receive: () => assert.fail() }), false);
  assert.equal(directWriter(socket)(Buffer.from("lost"), 4), 0);
  socket.end("kept");
  assert.equal(Buffer.concat(await socket.toArray()).toString(), "kept");
});

test("a direct write to a connection that the peer has reset takes nothing, and does not throw", async (t) => {
  const { client, accepted } = await socketPair(t);
  accepted.on("error", () => {});
  const write = directWriter(accepted);
  if (client.connecting) await once(client, "connect");
  client.resetAndDestroy();
  // The socket learns of the reset only in a later turn, so the kernel rejects one of these writes.
  while (write(Buffer.from("x"), 1) === 1) assert.equal(accepted.destroyed, false);
});
