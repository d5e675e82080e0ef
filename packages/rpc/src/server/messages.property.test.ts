/** gRPC's framing of messages, which is independent of HTTP/2's frames: a flag for compression, a length, and the bytes. */
import assert from "node:assert/strict";
import { gzipSync } from "node:zlib";
import { ManualPlatform } from "@quorate/platform/simulated";
import { type FuzzRandom, property } from "@quorate/platform/testing";
import { FrameFlag, FrameType } from "../http2/frames.ts";
import { frame, message, requestFields, WirePeer } from "../testing/raw-client.ts";
import { testMethods } from "../testing/services.ts";
import { RpcServer } from "./server.ts";

/** Returns the response of an echo stream when each piece is sent as one DATA frame. */
function echoOf(pieces: readonly Buffer[]): { data: Buffer; status: string | undefined } {
  const platform = new ManualPlatform();
  const peer = new WirePeer(new RpcServer({ methods: testMethods(), clock: platform, timers: platform }), platform);
  peer.send(peer.headers(1, requestFields("/t.Test/Chat", [["grpc-encoding", "gzip"]])));
  for (const piece of pieces) peer.send(frame(FrameType.Data, 0, 1, piece));
  peer.send(frame(FrameType.Data, FrameFlag.EndStream, 1));
  const frames = peer.frames();
  return {
    data: Buffer.concat(frames.filter(({ type }) => type === FrameType.Data).map(({ payload }) => payload)),
    status: frames.findLast(({ fields }) => fields.has("grpc-status"))?.fields.get("grpc-status"),
  };
}

function someMessages(chance: FuzzRandom): { bodies: Buffer[]; wire: Buffer } {
  const bodies = chance.list(1 + chance.below(3), () => chance.bytes(chance.pick([0, 1, 5, 40])));
  const framed = bodies.map((body) => (chance.oneIn(3) ? message(gzipSync(body), 1) : message(body)));
  return { bodies, wire: Buffer.concat(framed) };
}

property("messages arrive whole, compressed or not, wherever frames end", (round) => {
  for (const chance of round.cases(100)) {
    const { bodies, wire } = someMessages(chance);
    const data = Buffer.concat(bodies.map((body) => message(body)));
    assert.deepEqual(echoOf(chance.chunks(wire)), { data, status: "0" });
  }
});

property("damaged messages end their call with a status, and with the same one wherever frames end", (round) => {
  for (const chance of round.cases(200)) {
    const wire = chance.mutated(someMessages(chance).wire);
    const whole = round.attempt(() => echoOf([wire]))!;
    assert.notEqual(whole.status, undefined);
    assert.deepEqual(echoOf(chance.chunks(wire)), whole);
  }
});
