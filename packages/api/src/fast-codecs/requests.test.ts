// covers: MV-08, GR-04
import assert from "node:assert/strict";
import { test } from "node:test";
import { property, sweep } from "@quorate/platform/testing";
import { BOUND_MAX, MalformedMessage, Writer } from "@quorate/protobuf";
import * as fc from "fast-check";
import {
  CompareUnion,
  DEPTH_IN_ENTRY,
  DeleteRangeView,
  decodeTxnRequest,
  encodeDeleteRangeRequest,
  encodePutRequest,
  encodeTxnRequest,
  KeyValueView,
  keyValueSize,
  LeaseKeepAliveView,
  PutView,
  RangeView,
  writeKeyValue,
} from "../index.ts";
import { mutated, someMessage } from "../testing/message-generators.ts";
import {
  attempt,
  hasForeignWireType,
  plainDeleteRangeView,
  plainKeyValueView,
  plainPutView,
  plainRangeView,
  plainTxn,
  referenceCanonical,
  referenceDecode,
  referenceEncode,
  typeOf,
} from "../testing/reference-codec.ts";

/**
 * A fast codec under test: how it decodes to a plain object, whether it reports the input as canonical, and how it
 * encodes.
 */
interface Subject {
  readonly name: string;
  decode(bytes: Uint8Array, start: number, end: number): object;
  isCanonical?(): boolean;
  encode?(): Uint8Array;
}

// Views are reused throughout, so that something left over from an earlier message would show.
const put = new PutView();
const range = new RangeView();
const deleteRange = new DeleteRangeView();
const keyValue = new KeyValueView();
const keepAlive = new LeaseKeepAliveView();
let txn = decodeTxnRequest(Buffer.alloc(0), 0, 0);

const subjects: readonly Subject[] = [
  {
    name: "etcdserverpb.PutRequest",
    decode: (bytes, start, end) => {
      put.decode(bytes, start, end);
      return plainPutView(put);
    },
    isCanonical: () => put.isCanonical,
    encode: () => encodePutRequest(put),
  },
  {
    name: "etcdserverpb.RangeRequest",
    decode: (bytes, start, end) => {
      range.decode(bytes, start, end);
      return plainRangeView(range);
    },
  },
  {
    name: "etcdserverpb.DeleteRangeRequest",
    decode: (bytes, start, end) => {
      deleteRange.decode(bytes, start, end);
      return plainDeleteRangeView(deleteRange);
    },
    isCanonical: () => deleteRange.isCanonical,
    encode: () => encodeDeleteRangeRequest(deleteRange),
  },
  {
    name: "etcdserverpb.TxnRequest",
    decode: (bytes, start, end) => {
      txn = decodeTxnRequest(bytes, start, end);
      return plainTxn(txn.txn);
    },
    isCanonical: () => txn.isCanonical,
    encode: () => encodeTxnRequest(txn.txn),
  },
  {
    name: "mvccpb.KeyValue",
    decode: (bytes, start, end) => {
      keyValue.decode(bytes, start, end);
      return plainKeyValueView(keyValue);
    },
    encode: () => {
      const { buffer, keyStart, keyEnd, createRevision, modRevision, version, valueStart, valueEnd, lease } = keyValue;
      const size = keyValueSize(keyEnd - keyStart, createRevision, modRevision, version, valueEnd - valueStart, lease);
      const out = Buffer.alloc(size + 2);
      const end = writeKeyValue(
        out,
        1,
        buffer,
        keyStart,
        keyEnd,
        createRevision,
        modRevision,
        version,
        buffer,
        valueStart,
        valueEnd,
        lease,
      );
      assert.equal(end, size + 1, "the size was reckoned right");
      return out.subarray(1, end);
    },
  },
  {
    name: "etcdserverpb.LeaseKeepAliveRequest",
    decode: (bytes, start, end) => {
      keepAlive.decode(bytes, start, end);
      return { ID: keepAlive.id };
    },
  },
];

for (const subject of subjects) {
  const type = typeOf(subject.name);
  const message = someMessage(type, 4);
  const bytes = message.map((made) => referenceEncode(type, made));

  property(`${subject.name}: read as the reference reads it, wherever it lies in the buffer`, async (round) => {
    await fc.assert(
      fc.property(bytes, fc.nat({ max: 9 }), (encoded, offset) => {
        const padded = Buffer.concat([Buffer.alloc(offset, 0xff), encoded, Buffer.alloc(3, 0xff)]);
        const ours = subject.decode(padded, offset, offset + encoded.length);
        assert.deepEqual(ours, referenceDecode(type, encoded));
        if (subject.isCanonical) assert.equal(subject.isCanonical(), true);
        if (subject.encode) assert.deepEqual(Buffer.from(subject.encode()), Buffer.from(encoded));
      }),
      round.runs(sweep({ quick: 100, thorough: 300 })),
    );
  });

  property(
    `${subject.name}: damaged, refused or read as the reference reads it; canonical exactly when the reference would write it so`,
    async (round) => {
      const doubled = fc.tuple(bytes, bytes).map(([first, second]) => Buffer.concat([first, second]));
      const runs = sweep({ quick: 200, thorough: 600 });
      let read = 0;
      await fc.assert(
        fc.property(fc.oneof(mutated(bytes), doubled, mutated(doubled)), (damaged) => {
          const ours = attempt(() => subject.decode(damaged, 0, damaged.length));
          const table = attempt(() => type.decode(damaged));
          if ("refused" in ours) {
            assert.deepEqual(ours, table);
            return;
          }
          assert.ok("value" in table);
          assert.deepEqual(ours.value, table.value);
          if (hasForeignWireType(type, damaged)) {
            if (subject.isCanonical) assert.equal(subject.isCanonical(), false);
            return;
          }
          read++;
          assert.deepEqual(ours.value, referenceDecode(type, damaged));
          const canonical = Buffer.from(referenceCanonical(subject.name, damaged));
          if (subject.isCanonical)
            assert.equal(subject.isCanonical(), canonical.equals(damaged), canonical.toString("hex"));
          if (subject.encode && !saturates(ours.value)) assert.deepEqual(Buffer.from(subject.encode()), canonical);
        }),
        round.runs(runs),
      );
      assert.ok(read > runs / 12, `enough survives: ${read}`);
    },
  );

  property(`${subject.name}: cut at any byte, refused or a shorter message`, async (round) => {
    await fc.assert(
      fc.property(bytes, (encoded) => {
        for (let end = 0; end < encoded.length; end++) {
          const ours = attempt(() => subject.decode(encoded, 0, end));
          const table = attempt(() => type.decode(encoded, 0, end));
          if ("refused" in ours) assert.deepEqual(ours, table);
          else assert.ok("value" in table);
        }
      }),
      round.runs(15),
    );
  });
}

/**
 * True if any integer saturated at ±BOUND_MAX, so that re-encoding yields the int64 limit instead of the original
 * number.
 */
function saturates(value: unknown): boolean {
  if (typeof value === "number") return Math.abs(value) === BOUND_MAX;
  if (typeof value !== "object" || value === null || value instanceof Uint8Array) return false;
  return Object.values(value).some(saturates);
}

test("every kind of non-canonical encoding is detected", () => {
  const canonical = "0a0161 120162 1805 2001";
  for (const [hex, why] of [
    ["120162 0a0161", "fields out of order"],
    ["0a0161 0a0161", "a field twice"],
    ["0a00 120162", "an empty key"],
    ["0a0161 1200", "an empty value"],
    ["0a0161 1800", "lease 0"],
    ["0a0161 2000", "prev_kv false"],
    ["0a0161 2002", "prev_kv 2"],
    ["0a0161 2800", "ignore_value false"],
    ["0a0161 3000", "ignore_lease false"],
    ["0a0161 188500", "a long varint"],
    ["0a8100 61", "a long length"],
    ["8a00 0161", "a long tag"],
    ["0a0161 3801", "an unknown field"],
    ["0a0161 1a0161", "an unknown wire type"],
  ] as const) {
    const bytes = Buffer.from(hex.replaceAll(" ", ""), "hex");
    put.decode(bytes, 0, bytes.length);
    assert.equal(put.isCanonical, false, why);
    assert.notDeepEqual(Buffer.from(encodePutRequest(put)), bytes, why);
  }
  const bytes = Buffer.from(canonical.replaceAll(" ", ""), "hex");
  put.decode(bytes, 0, bytes.length);
  assert.equal(put.isCanonical, true);
});

test("a reused view keeps no state from the previous message", () => {
  const full = encodePutRequest({
    buffer: Buffer.from("kv"),
    keyStart: 0,
    keyEnd: 1,
    valueStart: 1,
    valueEnd: 2,
    lease: 2n ** 63n - 1n,
    prevKv: true,
    ignoreValue: true,
    ignoreLease: true,
  });
  put.decode(full, 0, full.length);
  assert.equal(put.lease, 2n ** 63n - 1n);
  put.decode(full, 0, 0);
  assert.deepEqual(plainPutView(put), plainPutView(new PutView()));
  assert.equal(put.isCanonical, true);
});

test("KeyValues have etcd's stored form", () => {
  const key = Buffer.from("foo");
  const value = Buffer.from("bar");
  const out = Buffer.alloc(64);
  const put = writeKeyValue(out, 0, key, 0, 3, 2, 2, 1, value, 0, 3, 0n);
  assert.equal(out.toString("hex", 0, put), "0a03666f6f1002180220012a03626172");
  const tombstone = writeKeyValue(out, 0, key, 0, 3, 0, 0, 0, value, 0, 0, 0n);
  assert.equal(out.toString("hex", 0, tombstone), "0a03666f6f");
});

test("bounds of max-int64, as etcd's own clients send, are read as the largest number", () => {
  const bytes = Buffer.from("0a0161 58ffffffffffffffff7f 20ffffffffffffffffff01".replaceAll(" ", ""), "hex");
  range.decode(bytes, 0, bytes.length);
  assert.equal(range.maxModRevision, BOUND_MAX);
  assert.equal(range.revision, -1);
  const compare = Buffer.from("0a11 0802 1002 1a0161 30ffffffffffffffff7f".replaceAll(" ", ""), "hex");
  const { txn: claimed, isCanonical } = decodeTxnRequest(compare, 0, compare.length);
  assert.equal(claimed.compare[0]?.union, CompareUnion.ModRevision);
  assert.equal(claimed.compare[0]?.modRevision, BOUND_MAX);
  assert.equal(isCanonical, true);
  assert.deepEqual(Buffer.from(encodeTxnRequest(claimed)), compare);
});

test("a compare with several oneof fields keeps only the last", () => {
  const bytes = Buffer.from("0a08 1a0161 2005 3a0162".replaceAll(" ", ""), "hex");
  const { txn: claimed } = decodeTxnRequest(bytes, 0, bytes.length);
  assert.equal(claimed.compare[0]?.union, CompareUnion.Value);
  assert.equal(claimed.compare[0]?.version, 0);
  assert.equal(Buffer.from(claimed.compare[0]?.value ?? []).toString(), "b");
});

test("transactions can be nested as deeply as Go's decoder allows, and deeper nesting is rejected", () => {
  // Each level is a RequestOp around a TxnRequest: success=2 { request_txn=4 { ... } }.
  const nested = (txns: number, inner: string): Buffer => {
    const writer = new Writer();
    const starts: number[] = [];
    for (let level = 1; level < txns; level++) starts.push(writer.begin(0x12), writer.begin(0x22));
    writer.raw(Buffer.from(inner, "hex"), 0, inner.length / 2);
    for (const start of starts.reverse()) writer.finish(start);
    return Buffer.from(writer.copy());
  };
  const deepest = nested(4999, "120512030a0161");
  const { txn } = decodeTxnRequest(deepest, 0, deepest.length, DEPTH_IN_ENTRY);
  assert.deepEqual(Buffer.from(encodeTxnRequest(txn)), deepest);
  // A compare in the innermost txn is at nesting level 10,000: allowed on its own, but one level too deep inside an
  // entry.
  const claiming = nested(5000, "0a031a0161");
  assert.equal(decodeTxnRequest(claiming, 0, claiming.length).isCanonical, true);
  assert.throws(() => decodeTxnRequest(claiming, 0, claiming.length, DEPTH_IN_ENTRY), MalformedMessage);
  const deeper = nested(5001, "");
  assert.throws(() => decodeTxnRequest(deeper, 0, deeper.length), MalformedMessage);
});
