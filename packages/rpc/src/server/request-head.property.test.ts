/**
 * Random requests on one connection, with fields of all sizes, encoded with a dynamic table and cut into frames anywhere.
 * Whether a request is served depends on the size of its header list alone. Its fields must arrive as they were sent, even
 * after requests that were refused.
 */

import assert from "node:assert/strict";
import { ManualPlatform } from "@quorate/platform/simulated";
import { property, sweep } from "@quorate/platform/testing";
import * as fc from "fast-check";
import { HpackEncoder } from "../hpack/encoder.ts";
import { FRAME_BYTES_MAX, FrameFlag, FrameType } from "../http2/frames.ts";
import { frame, message, requestFields, WirePeer } from "../testing/raw-client.ts";
import type { Method } from "./method.ts";
import { RpcServer } from "./server.ts";

const limits = { maxHeaderListBytes: 1000, maxHeaderBlockBytes: 12_000 };
const names = ["a", "cookie", "x-b3-traceid", "authorization", "a-name-of-some-length"];

/** Responds with the received headers whose names are in `names`. */
const tell: Method = {
  kind: "unary",
  handle(call) {
    const answer = Buffer.from(JSON.stringify(names.map((name) => call.metadata(name) ?? null)));
    call.respond(answer, 0, answer.length);
  },
};

const field = fc.record({
  name: fc.constantFrom(...names),
  value: fc.oneof(
    { weight: 9, arbitrary: fc.stringMatching(/^[!-~]{0,30}$/) },
    { weight: 3, arbitrary: fc.integer({ min: 100, max: 1500 }).map((length) => "v".repeat(length)) },
    // Too large to buffer while incomplete, and no shorter when Huffman-coded, so it counts the same when skipped.
    { weight: 1, arbitrary: fc.integer({ min: 4000, max: 9000 }).map((length) => "X".repeat(length)) },
  ),
  sensitive: fc.boolean(),
});
const request = fc.record({
  isGrpc: fc.boolean(),
  fields: fc.oneof(fc.array(field, { maxLength: 4 }), fc.array(field, { maxLength: 60 })),
  /** Where its header block is cut, in thousandths. */
  cuts: fc.array(fc.integer({ min: 0, max: 1000 }), { maxLength: 5 }),
});

property("a request is served, refused or the end of its connection by the size of its header list", async (round) => {
  const seen = new Set<string>();
  await fc.assert(
    fc.property(fc.array(request, { maxLength: 12 }), (requests) => {
      const platform = new ManualPlatform();
      const server = new RpcServer({
        methods: new Map([["/t.Test/Tell", tell]]),
        clock: platform,
        timers: platform,
        limits,
      });
      const peer = new WirePeer(server, platform);
      const encoder = new HpackEncoder();
      for (const [i, { isGrpc, fields, cuts }] of requests.entries()) {
        const id = 1 + 2 * i;
        const fixed = requestFields("/t.Test/Tell").filter(([name]) => isGrpc || name !== "content-type");
        const all = [...fixed.map(([name, value]) => ({ name, value })), ...fields];
        const listBytes = all.reduce((sum, { name, value }) => sum + name.length + value.length + 32, 0);
        const into = Buffer.alloc(12 + listBytes);
        const block = into.subarray(0, encoder.encode(all, into, 0));
        peer.send(...framesOf(id, block, cuts), frame(FrameType.Data, FrameFlag.EndStream, id, message("?")));
        const answers = peer.frames();
        const outcome = outcomeOf(listBytes, isGrpc);
        seen.add(outcome);
        if (outcome === "ended") {
          assert.deepEqual(
            answers.map(({ type, payload }) => [type, payload.readUInt32BE(4)]),
            [[FrameType.GoAway, 11]],
          );
          return;
        }
        const [head, body] = answers;
        assert.equal(`${head!.fields.get(":status")} ${head!.fields.get("grpc-status")}`, outcome);
        if (outcome !== SERVED) continue;
        const told: unknown = JSON.parse(body!.payload.toString("latin1", 5));
        assert.deepEqual(
          told,
          names.map((name) => fields.find((one) => one.name === name)?.value ?? null),
        );
      }
      peer.socket.destroy();
      assert.equal(peer.connection.heldBytes + server.streamCount, 0);
    }),
    round.runs(sweep({ quick: 100, thorough: 300 })),
  );
  assert.deepEqual([...seen].sort(), ["200 8", SERVED, "415 3", "431 undefined", "ended"].sort(), "all of it happened");
});

const SERVED = "200 undefined";

/** Returns the expected HTTP status and gRPC status of the response. */
function outcomeOf(listBytes: number, isGrpc: boolean): string {
  if (listBytes > limits.maxHeaderBlockBytes) return "ended";
  if (listBytes > limits.maxHeaderListBytes) return isGrpc ? "200 8" : "431 undefined";
  return isGrpc ? SERVED : "415 3";
}

function framesOf(streamId: number, block: Buffer, cuts: readonly number[]): Buffer[] {
  const ends = [...cuts.map((cut) => Math.floor((cut * block.length) / 1000)), block.length];
  for (let at = FRAME_BYTES_MAX; at < block.length; at += FRAME_BYTES_MAX) ends.push(at);
  ends.sort((a, b) => a - b);
  return ends.map((end, i) =>
    frame(
      i === 0 ? FrameType.Headers : FrameType.Continuation,
      i === ends.length - 1 ? FrameFlag.EndHeaders : 0,
      streamId,
      block.subarray(ends[i - 1] ?? 0, end),
    ),
  );
}
