/**
 * Requests with large metadata, as real clients send them. Header lists up to the size announced in SETTINGS are served
 * and larger ones are rejected, without affecting the connection's other calls.
 */

import assert from "node:assert/strict";
import test from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { sweep } from "@quorate/platform/testing";
import { HpackEncoder, literalBlock } from "../hpack/encoder.ts";
import type { HttpHandler } from "../http/exchange.ts";
import { FRAME_BYTES_MAX, FrameFlag, FrameType } from "../http2/frames.ts";
import { DEFAULT_LIMITS, type RpcLimits } from "../limits.ts";
import { frame, message, requestFields, uint32, WirePeer } from "../testing/raw-client.ts";
import { testMethods } from "../testing/services.ts";
import type { Method } from "./method.ts";
import { RpcServer } from "./server.ts";

const { EndHeaders, EndStream } = FrameFlag;
type Fields = [name: string, value: string][];

const ANNOUNCED = DEFAULT_LIMITS.maxHeaderListBytes;
const sizeOf = (fields: Fields): number =>
  fields.reduce((sum, [name, value]) => sum + name.length + value.length + 32, 0);
const many = (count: number, value = "v"): Fields => Array.from({ length: count }, (_, i) => [`x-mesh-${i}`, value]);
/** A header that makes the list of a request for `path` exactly `listBytes` long. */
const filling = (path: string, listBytes: number): Fields => [
  ["authorization", "j".repeat(listBytes - sizeOf(requestFields(path)) - 32 - "authorization".length)],
];

/** A server with one open stream, and a method /t.Test/Size that returns the length of the requested headers. */
class Scene {
  readonly platform: ManualPlatform = new ManualPlatform();
  readonly peer: WirePeer;
  #watched = 0;

  constructor(plainHandler?: HttpHandler, limits: Partial<RpcLimits> = {}) {
    const size: Method = {
      kind: "unary",
      handle(call, buffer, start, end) {
        const names = Buffer.from(buffer.subarray(start, end)).toString().split(",");
        const bytes = names.reduce((sum, name) => sum + (call.metadata(name)?.length ?? Number.NaN), 0);
        const answer = Buffer.from(String(bytes));
        call.respond(answer, 0, answer.length);
      },
    };
    const server = new RpcServer({
      methods: new Map([...testMethods(), ["/t.Test/Size", size]]),
      clock: this.platform,
      timers: this.platform,
      limits,
      ...(plainHandler === undefined ? {} : { plainHandler }),
    });
    this.peer = new WirePeer(server, this.platform);
    this.peer.send(this.peer.headers(1, requestFields("/t.Test/Chat")));
  }

  /** Asserts that the stream opened at the start still receives responses. */
  assertWatchLives(): void {
    const text = `event ${++this.#watched}`;
    this.peer.send(frame(FrameType.Data, 0, 1, message(text)));
    const heard = this.peer.frames().filter(({ streamId, type }) => streamId === 1 && type === FrameType.Data);
    assert.deepEqual(
      heard.map(({ payload }) => payload.toString("latin1", 5)),
      [text],
    );
  }

  /** Sends a header block, by default as clients do, in frames as large as they may be. */
  block(streamId: number, block: Buffer, flags = 0, frameBytes: number = FRAME_BYTES_MAX): void {
    for (let at = 0; at < block.length; at += frameBytes) {
      const end = Math.min(at + frameBytes, block.length);
      const isLast = end === block.length ? EndHeaders : 0;
      const type = at === 0 ? FrameType.Headers : FrameType.Continuation;
      this.peer.send(frame(type, isLast | (at === 0 ? flags : 0), streamId, block.subarray(at, end)));
    }
  }

  /** Sends `fields` and asks for the total length of their values. */
  size(streamId: number, fields: Fields): string {
    this.block(streamId, literalBlock([...requestFields("/t.Test/Size"), ...fields]));
    this.peer.send(frame(FrameType.Data, EndStream, streamId, message(fields.map(([name]) => name).join())));
    const answers = this.peer.frames().filter((one) => one.streamId === streamId);
    return answers
      .map(({ type, payload, fields: said }) =>
        type === FrameType.Data ? payload.toString("latin1", 5) : (said.get("grpc-status") ?? said.get(":status")),
      )
      .join(" ");
  }
}

test("realistic metadata is served alongside a watch on the same connection", () => {
  const fixture = new Scene();
  const kinds: [what: string, fields: Fields][] = [
    ["a token of 40 KB", [["authorization", `Bearer ${"ey".repeat(20_000)}`]]],
    ["95 small headers of a service mesh", many(95)],
    ["500 small headers", many(500)],
    ["1200 of them, empty", many(1200, "")],
    ["a proxy's cookies", [["cookie", "session=0123456789abcdef;".repeat(600)], ...many(40, "c".repeat(200))]],
    [
      "tracing baggage",
      [
        ["baggage", "user=x,".repeat(1100)],
        ["traceparent", "00-0af7651916cd43dd8448eb211c80319c-00-01"],
      ],
    ],
  ];
  for (const [i, [what, fields]] of kinds.entries()) {
    const bytes = fields.reduce((sum, [, value]) => sum + value.length, 0);
    assert.equal(fixture.size(3 + 2 * i, fields), `200 ${bytes} 0`, what);
    fixture.assertWatchLives();
  }
});

test("a request is served up to exactly the announced size, and only that request is rejected beyond it", () => {
  const fixture = new Scene();
  const exact = filling("/t.Test/Size", ANNOUNCED);
  assert.equal(sizeOf([...requestFields("/t.Test/Size"), ...exact]), ANNOUNCED);
  assert.equal(fixture.size(3, exact), `200 ${exact[0]![1].length} 0`);
  fixture.assertWatchLives();

  const [[name, value]] = exact as [[string, string]];
  fixture.block(5, literalBlock([...requestFields("/t.Test/Size"), [name, `${value}+`]]));
  const [refusal] = fixture.peer.frames();
  assert.equal(refusal!.fields.get(":status"), "200");
  assert.equal(refusal!.fields.get("grpc-status"), "8");
  assert.equal(
    refusal!.fields.get("grpc-message"),
    `grpc: received header list larger than max (${ANNOUNCED + 1} vs. ${ANNOUNCED})`,
  );
  fixture.peer.send(frame(FrameType.Data, EndStream, 5, message("x")));
  fixture.assertWatchLives();

  fixture.block(7, literalBlock([...requestFields("/t.Test/Size"), ...many(6000, "")]), EndStream);
  assert.equal(fixture.peer.verdict(), "status 7 8", "four times as much is still a mistake");
  assert.equal(fixture.size(9, many(3)), "200 3 0");
  fixture.assertWatchLives();
});

test("an oversized request of any size and frame count is rejected without affecting others", () => {
  const fixture = new Scene();
  const fields = requestFields("/t.Test/Size");
  const kinds: [what: string, block: Buffer, frameBytes?: number][] = [
    ["a token of 300 KB", literalBlock([...fields, ["authorization", "j".repeat(300_000)]])],
    [
      "what makes it a gRPC request comes last",
      literalBlock([...fields.slice(0, 4), ["a", "j".repeat(300_000)], ...fields.slice(4)]),
    ],
    ["10,000 small headers", literalBlock([...fields, ...many(10_000)])],
    ["70 KB in small frames", literalBlock([...fields, ["authorization", "j".repeat(70_000)]]), 100],
    [
      "a value of 1 MB and then small ones",
      literalBlock([...fields, ["a", "j".repeat(1_000_000)], ...many(100)]),
      1000,
    ],
  ];
  for (const [i, [what, block, frameBytes]] of kinds.entries()) {
    const id = 3 + 4 * i;
    fixture.block(id, block, EndStream, frameBytes);
    assert.equal(fixture.peer.verdict(), `status ${id} 8`, what);
    assert.equal(fixture.size(id + 2, many(3)), "200 3 0");
    fixture.assertWatchLives();
  }
  assert.equal(fixture.peer.connection.heldBytes, 0);
});

test("metadata within what was announced is served in however many frames it comes", () => {
  const fixture = new Scene();
  const fields = [...requestFields("/t.Test/Size"), ...many(10, "v".repeat(50))] as Fields;
  fixture.block(3, literalBlock(fields), 0, 1);
  fixture.peer.send(frame(FrameType.Data, EndStream, 3, message("x-mesh-0,x-mesh-9")));
  assert.equal(fixture.peer.frames()[1]!.payload.toString("latin1", 5), "100");
  fixture.assertWatchLives();
});

test("a client whose every request is too large keeps its connection", () => {
  const glitchBurst = sweep({ quick: 500, thorough: DEFAULT_LIMITS.glitchBurst });
  const fixture = new Scene(undefined, { glitchBurst });
  const block = literalBlock([...requestFields("/t.Test/Size"), ...many(1700, "")]);
  for (let id = 3; id < glitchBurst / 2; id += 2) {
    fixture.block(id, block);
    fixture.peer.send(frame(FrameType.Data, EndStream, id, message("x")));
    assert.equal(fixture.peer.verdict(), `status ${id} 8`);
  }
  fixture.assertWatchLives();
});

test("a request rejected for its size keeps the dynamic table in sync with the client", () => {
  const fixture = new Scene();
  const encoder = new HpackEncoder();
  const into = Buffer.alloc(400_000);
  const encoded = (fields: Fields): Buffer =>
    Buffer.from(
      into.subarray(
        0,
        encoder.encode(
          fields.map(([name, value]) => ({ name, value })),
          into,
          0,
        ),
      ),
    );
  const fields = requestFields("/t.Test/Echo");
  // Its last fields are the newest entries of the table, and the next request refers to them.
  const tooLarge: Fields[] = [many(1900), [["x-long", "v".repeat(280_000)], ...many(1900)]];
  for (const [i, more] of tooLarge.entries()) {
    const id = 3 + 4 * i;
    fixture.block(id, encoded([...fields, ...more, ["x-last", "1"]]), EndStream);
    assert.equal(fixture.peer.verdict(), `status ${id} 8`);
    const next = encoded([...fields, ["x-mesh-1899", "v"], ["x-last", "1"]]);
    assert.ok(next.length < 120, "it does refer to them");
    fixture.block(id + 2, next);
    fixture.peer.send(frame(FrameType.Data, EndStream, id + 2, message("x")));
    assert.equal(fixture.peer.verdict(), `status ${id + 2} 0`);
  }
});

test("the memory for the metadata of open calls is limited, and is freed when they complete", () => {
  const fixture = new Scene(undefined, { maxTornBytes: 1_000_000, maxMessageBytes: 1000 });
  const open = (streamId: number): string => {
    fixture.block(streamId, literalBlock([...requestFields("/t.Test/Hold"), ...filling("/t.Test/Hold", 50_000)]));
    return fixture.peer.verdict();
  };
  const ids = Array.from({ length: 20 }, (_, i) => 3 + 2 * i);
  const refused = ids.filter((id) => open(id).startsWith(`status ${id} 14`));
  assert.equal(refused.length, 10, "one connection has half of it");
  assert.equal(fixture.size(101, many(3)), "200 3 0");
  fixture.peer.send(frame(FrameType.RstStream, 0, 3, uint32(8)));
  assert.equal(open(103), "");
  fixture.assertWatchLives();
});

test("an oversized non-gRPC request receives status 431 with the limit", () => {
  let asked = 0;
  const fixture = new Scene((exchange) => {
    asked++;
    exchange.respond(200, {}, "");
  });
  for (const [id, method, flags] of [
    [3, "GET", EndStream],
    [5, "POST", EndStream],
    [7, "PUT", EndStream],
  ] as const) {
    const head: Fields = [
      [":method", method],
      [":scheme", "http"],
      [":path", "/health"],
    ];
    fixture.block(id, literalBlock([...head, ["cookie", "c".repeat(ANNOUNCED)]]), flags);
    const [headers, body] = fixture.peer.frames();
    assert.equal(headers!.fields.get(":status"), "431");
    assert.match(body!.payload.toString(), /^received header list larger than max \(65\d\d\d vs\. 65536\)\n$/);
    fixture.assertWatchLives();
  }
  const head: Fields = [
    [":method", "HEAD"],
    [":scheme", "http"],
    [":path", "/health"],
  ];
  fixture.block(9, literalBlock([...head, ["cookie", "c".repeat(ANNOUNCED)]]), EndStream);
  assert.equal(fixture.peer.verdict(), "http 9 431", "a HEAD gets no body");
  assert.equal(asked, 0);
});
