import assert from "node:assert/strict";
import { Duplex } from "node:stream";
import test from "node:test";
import { FakeSocket } from "../testing/client-server-pair.ts";
import { Output, SendQueue, SlabPool } from "./output-buffer.ts";

test("a send queue preserves the order and count of copied and shared bytes, in any batch sizes", () => {
  let seed = 21;
  const random = (below: number) => {
    seed = (Math.imul(seed, 1103515245) + 12345) >>> 0;
    return Math.floor((seed / 2 ** 32) * below);
  };
  for (let round = 0; round < 50; round++) {
    const queue = new SendQueue();
    const output = new Output();
    const socket = new FakeSocket();
    const expected: Buffer[] = [];
    const received: Buffer[] = [];
    let stamp = 0;
    for (let step = 0; step < 200; step++) {
      const bytes = Buffer.alloc(random(random(5) === 0 ? 20_000 : 60));
      for (let i = 0; i < bytes.length; i++) bytes[i] = stamp++ & 0xff;
      expected.push(Buffer.from(bytes));
      if (random(3) === 0) queue.appendShared(bytes);
      else {
        queue.append(bytes, 0, bytes.length);
        bytes.fill(0xee);
      }
      if (random(2) === 0) queue.moveTo(output, random(queue.bytes + 1));
      if (random(4) === 0) {
        output.flush(socket.asDuplex(), false);
        received.push(socket.take());
      }
    }
    queue.moveTo(output, queue.bytes);
    assert.equal(queue.bytes, 0);
    output.flush(socket.asDuplex(), false);
    received.push(socket.take());
    assert.ok(Buffer.concat(received).equals(Buffer.concat(expected)), `round ${round}`);
  }
});

test("connections reuse each other's slabs, except those that a socket has yet to send", () => {
  const spares = new SlabPool();
  const piece = (value: number): Buffer => Buffer.alloc(1000, value);
  /** Returns the buffers that the socket received, without copying. */
  const send = (value: number, count: number, isSentAtOnce: boolean) => {
    const chunks: Buffer[] = [];
    const socket = new Duplex({
      writev: (all, done) => {
        chunks.push(...all.map(({ chunk }) => chunk));
        if (isSentAtOnce) done();
      },
    });
    const output = new Output(spares);
    for (let i = 0; i < count; i++) output.append(piece(value), 0, 1000);
    output.flush(socket, true);
    return chunks;
  };
  for (const count of [40, 200]) {
    const first = send(1, count, true).map(({ buffer }) => buffer);
    const waiting = send(2, count, false);
    assert.ok(waiting.every(({ buffer }) => first.includes(buffer)));
    send(3, count, true);
    assert.ok(Buffer.concat(waiting).equals(Buffer.alloc(1000 * count, 2)));
  }
  spares.sweep();
  spares.sweep();
  assert.equal(spares.take(262_144), undefined, "slabs that nobody asks for are dropped");
});

test("what a direct write does not take goes to the socket, and stays intact while the socket holds it", () => {
  for (const taken of [0, 3, 6]) {
    const socket = new FakeSocket();
    socket.isStalled = true;
    const chunks: Buffer[] = [];
    const write = socket.write.bind(socket);
    socket.write = (bytes) => chunks.push(bytes) > 0 && write(bytes);
    const output = new Output();
    for (const text of ["abcdef", "ghijkl"]) {
      output.append(Buffer.from(text), 0, 6);
      output.flush(socket.asDuplex(), true, (bytes) => {
        chunks.push(Buffer.from(bytes.subarray(0, taken)));
        return taken;
      });
    }
    assert.equal(Buffer.concat(chunks).toString(), "abcdefghijkl");
  }
});

test("the slabs of a large write to a TLS socket are reused only once the write has succeeded", () => {
  for (const error of [null, new Error("reset")]) {
    const spares = new SlabPool();
    let finish: (error: Error | null) => void = () => {};
    const socket = new Duplex({
      writev: (_all, done) => {
        finish = done;
      },
    }).on("error", () => {});
    const output = new Output(spares);
    output.isReleasedByCallback = true;
    for (let i = 0; i < 200; i++) output.append(Buffer.alloc(1000), 0, 1000);
    output.flush(socket, false);
    assert.equal(spares.take(262_144), undefined);
    finish(error);
    assert.equal(spares.take(262_144) !== undefined, error === null);
  }
});

test("connections keep no large slab when the pool is full", () => {
  const spares = new SlabPool();
  const outputs = Array.from({ length: 100 }, () => new Output(spares));
  for (const output of outputs) output.append(Buffer.alloc(140_000), 0, 140_000);
  for (const output of outputs) output.flush(new Duplex({ write: (_chunk, _encoding, done) => done() }), true);
  assert.ok(outputs.every(({ slab }) => slab.length === 0));
});
