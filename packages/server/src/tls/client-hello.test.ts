import assert from "node:assert/strict";
import { Duplex } from "node:stream";
import { test } from "node:test";
import { connect } from "node:tls";
import { property } from "@quorate/platform/testing";
import { speaksOnlyHttp2 } from "./client-hello.ts";

/** Captures the ClientHello of a client that offers `protocols`. */
function helloOf(protocols: string[] | undefined): Promise<Buffer> {
  return new Promise((resolve) => {
    const wire = new Duplex({ read: () => {}, write: (chunk: Buffer) => resolve(chunk) });
    connect({ socket: wire, servername: "a.example", ...(protocols && { ALPNProtocols: protocols }) });
  });
}

test("a client that offers only HTTP/2 is distinguished from clients that may use HTTP/1.1", async () => {
  assert.equal(speaksOnlyHttp2(await helloOf(["h2"])), true);
  assert.equal(speaksOnlyHttp2(await helloOf(["grpc-exp", "h2"])), true);
  assert.equal(speaksOnlyHttp2(await helloOf(["h2", "http/1.1"])), false);
  assert.equal(speaksOnlyHttp2(await helloOf(["http/1.1"])), false);
  assert.equal(speaksOnlyHttp2(await helloOf(undefined)), false);
});

test("a partial ClientHello needs more bytes, and a malformed one is left to the handshake", async () => {
  const hello = await helloOf(["h2"]);
  for (let length = 0; length < hello.length; length++) assert.equal(speaksOnlyHttp2(hello.subarray(0, length)), null);
  for (let recordBytes = 0; recordBytes < hello.length - 5; recordBytes++) {
    const cut = Buffer.from(hello.subarray(0, 5 + recordBytes));
    cut.writeUInt16BE(recordBytes, 3);
    assert.equal(typeof speaksOnlyHttp2(cut), "boolean");
  }
  assert.equal(speaksOnlyHttp2(Buffer.from("\x16\x03\x01\xff\xff", "latin1")), false);
});

property("any hello is judged as soon as its record is whole, and what follows changes nothing", (round) => {
  // A handmade ClientHello, because Node's own has different random bytes each time.
  const extensions = "0000 0004 00026162  0010 0005 0003 02 6832";
  const hex = `16 0301 0040  01 00003c 0303 ${"11".repeat(32)} 00 0002 1301 01 00 0011 ${extensions}`;
  const good = Buffer.from(hex.replaceAll(" ", ""), "hex");
  assert.equal(speaksOnlyHttp2(good), true);
  for (const chance of round.cases(500)) {
    const hello = chance.mutated(good);
    const verdict = speaksOnlyHttp2(hello);
    if (verdict === null) assert.ok(hello.length < 5 || hello.length < 5 + hello.readUInt16BE(3));
    else assert.equal(speaksOnlyHttp2(Buffer.concat([hello, good])), verdict);
  }
});
