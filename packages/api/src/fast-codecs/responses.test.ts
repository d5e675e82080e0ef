// covers: MV-08
import assert from "node:assert/strict";
import { test } from "node:test";
import { Writer } from "@quorate/protobuf";
import * as fc from "fast-check";
import {
  beginResponseOp,
  finishResponseOp,
  HeaderEncoder,
  ResponseOpTag,
  writeDeletedCount,
  writeInnerHeader,
  writeLeaseKeepAliveResponse,
  writePutPrevKv,
  writePutResponse,
  writeRangeKv,
  writeRangeTail,
  writeSucceeded,
} from "../index.ts";
import { parameters, someBytes, someId, someNumber, someUid } from "../testing/message-generators.ts";
import { referenceEncode, typeOf } from "../testing/reference-codec.ts";

const writer = new Writer(16);

const DELETE_PREV_KVS = 0x1a;

function expectWritten(name: string, message: object): void {
  const expected = Buffer.from(referenceEncode(typeOf(`etcdserverpb.${name}`), message));
  assert.deepEqual(Buffer.from(writer.bytes()), expected, name);
}

const someHeader = fc.record({
  clusterId: someUid,
  memberId: someUid,
  revision: someNumber,
  raftTerm: someNumber,
});

const someKv = fc.record({
  key: someBytes,
  createRevision: someNumber,
  modRevision: someNumber,
  version: someNumber,
  value: someBytes,
  lease: someId,
});

const kvType = typeOf("mvccpb.KeyValue");

/** The encoded KeyValue somewhere inside a larger buffer, as it lies in the store. */
function stored(kv: object): { buffer: Buffer; start: number; end: number } {
  const bytes = kvType.encode(kv);
  return { buffer: Buffer.concat([Buffer.from("<<<"), bytes, Buffer.from(">>")]), start: 3, end: 3 + bytes.length };
}

test("PutResponse, with and without prev_kv", async () => {
  await fc.assert(
    fc.property(someHeader, fc.option(someKv, { nil: undefined }), (header, prevKv) => {
      const encoder = new HeaderEncoder(header);
      writer.reset();
      writePutResponse(writer, encoder, header.revision, header.raftTerm);
      assert.equal(writer.position, encoder.sizeBytes(header.revision, header.raftTerm));
      if (prevKv !== undefined) {
        const { buffer, start, end } = stored(prevKv);
        writePutPrevKv(writer, buffer, start, end);
      }
      expectWritten("PutResponse", { header, prevKv });
    }),
    parameters,
  );
});

test("DeleteRangeResponse", async () => {
  await fc.assert(
    fc.property(someHeader, someNumber, fc.array(someKv, { maxLength: 4 }), (header, deleted, prevKvs) => {
      writer.reset();
      new HeaderEncoder(header).write(writer, header.revision, header.raftTerm);
      writeDeletedCount(writer, deleted);
      for (const kv of prevKvs) {
        const { buffer, start, end } = stored(kv);
        writer.bytesField(DELETE_PREV_KVS, buffer, start, end);
      }
      expectWritten("DeleteRangeResponse", { header, deleted, prevKvs });
    }),
    parameters,
  );
});

test("RangeResponse", async () => {
  await fc.assert(
    fc.property(
      someHeader,
      fc.array(someKv, { maxLength: 5 }),
      fc.boolean(),
      someNumber,
      (header, kvs, more, count) => {
        writer.reset();
        new HeaderEncoder(header).write(writer, header.revision, header.raftTerm);
        for (const kv of kvs) {
          const { buffer, start, end } = stored(kv);
          writeRangeKv(writer, buffer, start, end);
        }
        writeRangeTail(writer, more, count);
        expectWritten("RangeResponse", { header, kvs, more, count });
      },
    ),
    parameters,
  );
});

test("TxnResponse: responses of every kind, including a nested transaction", async () => {
  await fc.assert(
    fc.property(someHeader, someKv, fc.boolean(), someNumber, (header, kv, succeeded, revision) => {
      const { buffer, start, end } = stored(kv);
      const responses = new Writer(16);

      let op = beginResponseOp(responses, ResponseOpTag.Put);
      writeInnerHeader(responses, revision);
      writePutPrevKv(responses, buffer, start, end);
      finishResponseOp(responses, op);

      op = beginResponseOp(responses, ResponseOpTag.Range);
      writeInnerHeader(responses, revision);
      writeRangeKv(responses, buffer, start, end);
      writeRangeKv(responses, buffer, start, end);
      writeRangeTail(responses, true, 7);
      finishResponseOp(responses, op);

      const nested = beginResponseOp(responses, ResponseOpTag.Txn);
      writeInnerHeader(responses, 0);
      writeSucceeded(responses, succeeded);
      op = beginResponseOp(responses, ResponseOpTag.DeleteRange);
      writeInnerHeader(responses, revision);
      writeDeletedCount(responses, 1);
      responses.bytesField(DELETE_PREV_KVS, buffer, start, end);
      finishResponseOp(responses, op);
      finishResponseOp(responses, nested);

      writer.reset();
      new HeaderEncoder(header).write(writer, header.revision, header.raftTerm);
      writeSucceeded(writer, succeeded);
      writer.raw(responses.buffer, 0, responses.position);
      expectWritten("TxnResponse", {
        header,
        succeeded,
        responses: [
          { responsePut: { header: { revision }, prevKv: kv } },
          { responseRange: { header: { revision }, kvs: [kv, kv], more: true, count: 7 } },
          {
            responseTxn: {
              header: {},
              succeeded,
              responses: [{ responseDeleteRange: { header: { revision }, deleted: 1, prevKvs: [kv] } }],
            },
          },
        ],
      });
    }),
    parameters,
  );
});

test("LeaseKeepAliveResponse, including TTL 0 for a missing lease", async () => {
  await fc.assert(
    fc.property(someHeader, someId, someNumber, (header, ID, TTL) => {
      writer.reset();
      writeLeaseKeepAliveResponse(writer, new HeaderEncoder(header), header.revision, header.raftTerm, ID, TTL);
      expectWritten("LeaseKeepAliveResponse", { header, ID, TTL });
    }),
    parameters,
  );
});

test("a header of the largest numbers still fits its one-byte length", () => {
  const largest = 2 ** 53 - 1;
  const ids = { clusterId: 2n ** 64n - 1n, memberId: 2n ** 64n - 1n };
  writer.reset();
  new HeaderEncoder(ids).write(writer, largest, largest);
  expectWritten("PutResponse", { header: { ...ids, revision: largest, raftTerm: largest } });
});
