/** Tests paused streams: what the handler receives, and how much the client can send meanwhile. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { DEFAULT_LIMITS } from "../limits.ts";
import { joined } from "../testing/client-server-pair.ts";
import type { Call } from "./call.ts";
import type { Method, ServerCall } from "./method.ts";

const HALF_CLOSED = -1;

/**
 * Opens a stream that its method pauses immediately. Messages are numbers, and `got` is called for each one delivered.
 */
function pausedStream(got: (call: ServerCall, number: number) => void = () => {}) {
  const platform = new ManualPlatform();
  const calls: ServerCall[] = [];
  const heard: number[] = [];
  const method: Method = {
    kind: "stream",
    open: (call) => {
      calls.push(call);
      call.pauseMessages();
      return {
        message: (_call, buffer, start, end) => {
          heard.push(Number(Buffer.from(buffer.subarray(start, end)).toString()));
          got(call, heard.at(-1)!);
        },
        halfClosed: () => heard.push(HALF_CLOSED),
      };
    },
  };
  const { client, server } = joined(platform, new Map([["/t.Test/Any", method]]));
  const asked = client.stream("/t.Test/Any", {}, { message: () => {}, ended: () => {} });
  const settle = (): void => {
    for (let i = 0; i < 100; i++) {
      server.flush();
      platform.turn();
    }
  };
  const send = (count: number): number[] => {
    const numbers = Array.from({ length: count }, (_, i) => i);
    for (const number of numbers) {
      const bytes = Buffer.from(`${number}`);
      asked.send(bytes, 0, bytes.length);
    }
    return numbers;
  };
  settle();
  return { call: calls[0] as Call, asked, heard, send, settle };
}

test("a paused stream buffers one window of messages, and delivers them in order when resumed", () => {
  const { call, asked, heard, send, settle } = pausedStream();
  const numbers = send(50_000);
  asked.halfClose();
  settle();
  assert.equal(heard.length, 0);
  assert.ok(call.receivedBytes > 0 && call.receivedBytes < DEFAULT_LIMITS.streamWindowBytes);
  assert.ok(call.connection.torn.heldBytes > call.receivedBytes, "the buffer counts against the server's memory");
  call.resumeMessages();
  settle();
  assert.deepEqual(heard, [...numbers, HALF_CLOSED]);
  assert.equal(call.connection.torn.heldBytes, 0);
});

test("a handler that pauses again receives no message or half-close until every pause is undone", () => {
  const { call, asked, heard, send, settle } = pausedStream((each) => each.pauseMessages());
  send(2);
  asked.halfClose();
  settle();
  call.pauseMessages();
  const heardAfterEachResume = Array.from({ length: 4 }, () => {
    call.resumeMessages();
    return [...heard];
  });
  assert.deepEqual(heardAfterEachResume, [[], [0], [0, 1], [0, 1, HALF_CLOSED]]);
});

test("a handler that completes the call receives no further messages", () => {
  const { call, asked, heard, send, settle } = pausedStream((each, number) => number === 1 && each.end());
  send(5);
  asked.halfClose();
  settle();
  call.resumeMessages();
  assert.deepEqual([heard, call.connection.torn.heldBytes], [[0, 1], 0]);
});

test("a paused stream that is cancelled frees its messages", () => {
  const { call, asked, heard, send, settle } = pausedStream();
  send(1000);
  settle();
  asked.cancel();
  settle();
  call.resumeMessages();
  assert.deepEqual([heard, call.connection.torn.heldBytes], [[], 0]);
});
