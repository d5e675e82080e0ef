import assert from "node:assert/strict";
import { test } from "node:test";
import { PutRequest, TxnRequest } from "@quorate/api/messages";
import { BURST_BYTES_MAX } from "@quorate/rpc";
import { FakeCall } from "../testing/fake-call.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";
import { SLICE_RECORDS } from "./long-reads.ts";

test("a response asks for a large burst only in a long time slice, and after its client has read eight times as much", async (t) => {
  const simulated = await SimulatedMember.serving();
  const key = Buffer.from("k");
  simulated.send("/etcdserverpb.KV/Put", PutRequest, { key, value: Buffer.alloc(100_000) });
  simulated.advance(100);

  const largestBurstOf = (sliceRecords: number): number => {
    Object.defineProperty(simulated.member.longReads, "sliceRecords", { get: () => sliceRecords, set: () => {} });
    const call = new FakeCall("/etcdserverpb.KV/Txn");
    const { mock } = t.mock.method(call, "respondFrom", () => {});
    const success = Array.from({ length: 120 }, () => ({ requestRange: { key } }));
    simulated.sendBytes(call.path, TxnRequest.encode({ success }), call);
    simulated.advance(100);

    const [totalBytes, body] = mock.calls[0]!.arguments;
    let largestBytes = 0;
    for (let readBytes = 0; readBytes < totalBytes!;) {
      assert.ok(body!.burstBytes! <= readBytes / 8);
      largestBytes = Math.max(largestBytes, body!.burstBytes!);

      const piece = body!.read(16_384);
      if (piece === null) simulated.advance(1);
      else readBytes += piece.length;
    }
    return largestBytes;
  };

  assert.ok(largestBurstOf(SLICE_RECORDS) <= 256 * 1024);
  assert.equal(largestBurstOf(16 * SLICE_RECORDS), BURST_BYTES_MAX);
});
