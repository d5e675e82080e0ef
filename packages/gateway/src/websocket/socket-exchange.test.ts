import assert from "node:assert/strict";
import { type Duplex, duplexPair } from "node:stream";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { ManualPlatform } from "@quorate/platform/simulated";
import { FakeExchange } from "../testing/fake-exchange.ts";
import { frameOf, Opcode } from "./frame-reader.ts";
import { CLOSING_MS, SocketExchange, UNUSED_MS } from "./socket-exchange.ts";

const HANDSHAKE = {
  upgrade: "websocket",
  connection: "Upgrade",
  "sec-websocket-version": "13",
  "sec-websocket-key": "dGhlIHNhbXBsZSBub25jZQ==",
};

class Handshake extends FakeExchange {
  readonly #socket: Duplex;

  constructor(socket: Duplex, headers: Readonly<Record<string, string>>) {
    super("GET", "/v3/watch", { headers: { ...HANDSHAKE, ...headers } });
    this.#socket = socket;
  }

  override switchTo(): null {
    // The real exchange returns a socket here, but FakeExchange's return type is null.
    return this.#socket as unknown as null;
  }
}

/** A WebSocket exchange together with a test client that sees the raw frames. */
class Fixture {
  readonly world = new ManualPlatform();
  readonly client: Duplex;
  readonly server: Duplex;
  readonly exchange: SocketExchange;
  /** The request body received so far, and the other callbacks that the call got. */
  body = "";
  isCancelled = false;

  constructor({ hasOneRequest = false, headers = {} } = {}) {
    [this.client, this.server] = duplexPair();
    this.exchange = SocketExchange.accept(new Handshake(this.server, headers), hasOneRequest, this.world)!;
    this.exchange.owner = {
      cancelled: () => {
        this.isCancelled = true;
      },
    };
    this.exchange.readBody({
      received: (bytes) => {
        this.body += bytes.toString();
      },
      ended: () => {
        this.body += "END";
      },
    });
  }

  /** Sends a frame with an all-zero masking key. */
  async say(opcode: number, payload: string | Buffer, isFinal = true): Promise<void> {
    const frame = frameOf(opcode, isFinal, Buffer.from(payload));
    frame[1]! |= 0x80;
    const length = Buffer.byteLength(payload);
    const head = frame.subarray(0, frame.length - length);
    this.client.write(Buffer.concat([head, Buffer.alloc(4), frame.subarray(head.length)]));
    await this.settle();
  }

  async settle(): Promise<void> {
    for (let i = 0; i < 5; i++) {
      await setImmediate();
      this.world.runTurn();
    }
  }

  /** Returns the bytes that the client has received since the last call. */
  async heard(): Promise<Buffer> {
    await this.settle();
    return (this.client.read(this.client.readableLength) as Buffer | null) ?? Buffer.alloc(0);
  }
}

test("client messages become lines of the request body, and response lines become messages", async () => {
  const fixture = new Fixture();
  await fixture.say(Opcode.Text, "a");
  await fixture.say(Opcode.Text, "b", false);
  await fixture.say(Opcode.Continuation, "c");
  assert.equal(fixture.body, "a\nbc\n");
  fixture.exchange.send("one\ntwo");
  fixture.exchange.end();
  const frames = [
    frameOf(Opcode.Text, true, Buffer.from("one")),
    frameOf(Opcode.Text, false, Buffer.from("two")),
    frameOf(Opcode.Continuation, true, Buffer.alloc(0)),
    frameOf(Opcode.Close, true, Buffer.from([0x03, 0xe8])),
  ];
  assert.deepEqual(await fixture.heard(), Buffer.concat(frames));
});

test("the body of a call with a single request ends after the first message", async () => {
  const fixture = new Fixture({ hasOneRequest: true });
  await fixture.say(Opcode.Text, "a");
  await fixture.say(Opcode.Text, "b");
  assert.equal(fixture.body, "a\nEND");
});

test("no pongs are queued for a client that does not read", async () => {
  const fixture = new Fixture();
  for (let i = 0; i < 3000; i++) await fixture.say(Opcode.Ping, "x".repeat(125));
  assert.ok(fixture.server.writableLength < 128 * 1024, `${fixture.server.writableLength} bytes are kept`);
});

test("a close frame cancels the call, and its status code is echoed", async () => {
  const fixture = new Fixture();
  await fixture.say(Opcode.Text, "a");
  await fixture.say(Opcode.Close, Buffer.from([0x0f, 0xa0]));
  assert.ok(fixture.isCancelled);
  assert.deepEqual(await fixture.heard(), frameOf(Opcode.Close, true, Buffer.from([0x0f, 0xa0])));
});

test("an unused connection is closed, but one with an active call is not", async () => {
  const [silent, busy] = [new Fixture(), new Fixture()];
  await busy.say(Opcode.Text, "a");
  for (const { world: platform } of [silent, busy]) platform.pass(UNUSED_MS);
  assert.deepEqual(await silent.heard(), frameOf(Opcode.Close, true, Buffer.from([0x03, 0xe9])));
  assert.ok(silent.isCancelled);
  assert.equal((await busy.heard()).length, 0);
});

test("a client that does not close after its response is disconnected", async () => {
  const fixture = new Fixture({ hasOneRequest: true });
  await fixture.say(Opcode.Text, "a");
  fixture.exchange.respond(200, {}, "b");
  await fixture.heard();
  await fixture.say(Opcode.Text, "more");
  assert.ok(!fixture.server.destroyed);
  fixture.world.pass(CLOSING_MS);
  if (!fixture.server.destroyed) fixture.world.pass(CLOSING_MS);
  assert.ok(fixture.server.destroyed);
});

for (const [what, headers, expected] of [
  ["protocol", { "sec-websocket-protocol": "Bearer, a.1" }, "Bearer a.1"],
  ["cookie", { cookie: "x=1; token=b.2", "sec-websocket-protocol": "Bearer, a.1" }, "Bearer b.2"],
  ["header", { authorization: "c.3" }, "c.3"],
] as const) {
  test(`a token may come as a ${what}`, () => {
    assert.equal(new Fixture({ headers }).exchange.request.header("authorization"), expected);
  });
}
