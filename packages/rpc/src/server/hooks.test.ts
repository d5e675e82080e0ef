/** Tests that hooks receive enough information to trace every call. */
import assert from "node:assert/strict";
import test from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { joined } from "../testing/client-server-pair.ts";
import { Holding, testMethods } from "../testing/services.ts";
import type { ObservedCall, RpcHooks } from "./method.ts";

/** Stores a span in each call's `trace` field. */
class Tracer implements RpcHooks {
  readonly ended: string[] = [];
  readonly #platform: ManualPlatform;
  #count = 0;

  constructor(platform: ManualPlatform) {
    this.#platform = platform;
  }

  callStarted(call: ObservedCall): void {
    assert.deepEqual([call.receivedBytes, call.sentBytes], [0, 0]);
    call.trace = `${++this.#count} of ${call.metadata("traceparent")}`;
  }

  callEnded({ path, trace, receivedBytes, sentBytes, openedMs, connection }: ObservedCall, code: number): void {
    assert.equal(connection.isClosed, false);
    const tookMs = Math.round(this.#platform.monotonicMs() - openedMs);
    this.ended.push(`${trace}: ${path} ${code} ${receivedBytes} in, ${sentBytes} out, ${tookMs} ms`);
  }
}

test("hooks see every call once, with its trace field, path, status, sizes and time", () => {
  const platform = new ManualPlatform();
  const tracer = new Tracer(platform);
  const holding = new Holding();
  const { client } = joined(platform, testMethods(holding), { hooks: tracer });
  const options = { metadata: [["traceparent", "00-ab-cd-01"]] } as const;
  client.unary("/t.Test/Echo", Buffer.alloc(300), options, () => {});
  platform.pass(10);
  client.unary("/t.Test/Fail", Buffer.from("9 no"), {}, () => {});
  platform.pass(10);
  client.unary("/t.Test/Hold", Buffer.alloc(5), {}, () => {});
  platform.pass(70);
  holding.calls[0]!.respond(Buffer.alloc(7), 0, 7);
  platform.pass(10);
  const cancelled = client.unary("/t.Test/Hold", Buffer.alloc(5), {}, () => {});
  platform.pass(10);
  cancelled.cancel();
  platform.pass(10);
  assert.deepEqual(
    tracer.ended.map((each) => each.replace(/(\d+) ms$/, (_, ms: string) => `${Math.floor(Number(ms) / 10)}`)),
    [
      "1 of 00-ab-cd-01: /t.Test/Echo 0 300 in, 300 out, 0",
      "2 of undefined: /t.Test/Fail 9 4 in, 0 out, 0",
      "3 of undefined: /t.Test/Hold 0 5 in, 7 out, 7",
      "4 of undefined: /t.Test/Hold 1 5 in, 0 out, 1",
    ],
  );
});
