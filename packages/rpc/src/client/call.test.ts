import assert from "node:assert/strict";
import { once } from "node:events";
import { constants, createServer } from "node:http2";
import { type AddressInfo, connect } from "node:net";
import { test } from "node:test";
import { StatusCode } from "../grpc/status.ts";
import { RpcClient } from "./client.ts";

test("a reset counts as an exceeded deadline once the deadline has passed, even before its timer fires", async (t) => {
  let nowMs = 0;
  const server = createServer().on("stream", (stream) => {
    nowMs += 100;
    stream.on("error", () => {}).close(constants.NGHTTP2_CANCEL);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const client = new RpcClient({
    connect: () => connect((server.address() as AddressInfo).port, "127.0.0.1"),
    authority: "localhost",
    clock: { monotonicMs: () => nowMs, wallMs: () => nowMs },
    timers: { after: () => ({ cancel: () => {} }), nextTurn: (run) => void setImmediate(run) },
  });
  t.after(() => {
    client.close();
    server.close();
  });
  const codeWithin = (timeoutMs: number): Promise<number | undefined> =>
    new Promise((resolve) => {
      client.unary("/test/Call", Buffer.alloc(1), { deadlineMs: nowMs + timeoutMs }, (error) => resolve(error?.code));
    });
  assert.equal(await codeWithin(101), StatusCode.Canceled);
  assert.equal(await codeWithin(100), StatusCode.DeadlineExceeded);
});
