// covers: MV-08

import assert from "node:assert/strict";
import { test } from "node:test";
import * as reference from "@bufbuild/protobuf";
import { property } from "@quorate/platform/testing";
import { BOUND_MAX, InexactInteger } from "@quorate/protobuf";
import * as fc from "fast-check";
import {
  AlarmRequest,
  AuthUserListResponse,
  Compare,
  type Init,
  JsonChunkEncoder,
  JsonReader,
  JsonWriter,
  KeyValue,
  LeaseGrantRequest,
  MESSAGE_TYPES,
  Member,
  type MessageType,
  PutRequest,
  RangeRequest,
  RangeResponse,
  RequestOp,
  SharedJson,
  StatusResponse,
  TxnRequest,
  TxnResponse,
  WatchCreateRequest,
  WatchResponse,
} from "../messages/index.ts";
import { fromJson, toJson } from "../testing/json-text.ts";
import { someMessage } from "../testing/message-generators.ts";
import { descriptorOf, referenceDecode, referenceEncode, registry } from "../testing/reference-codec.ts";
import { JsonScanner, MalformedJson } from "./json-scanner.ts";

property("JSON says what the reference's JSON says, and is read back", async (round) => {
  for (const type of MESSAGE_TYPES.values()) {
    if (hasMaps(type)) continue;
    await fc.assert(
      fc.property(someMessage(type), (message) => {
        const desc = descriptorOf(type.name);
        const bytes = referenceEncode(type, message);
        const theirs = reference.toJson(desc, reference.fromBinary(desc, bytes), { useProtoFieldName: true, registry });
        const ours = toJson(type, message);
        assert.deepEqual(JSON.parse(ours), theirs, type.name);
        assert.deepEqual(Buffer.from(type.encode(fromJson(type, ours))), Buffer.from(bytes), type.name);
      }),
      round.runs(15),
    );
  }
});

property("JSON of either naming and spacing is read as the reference reads it", async (round) => {
  for (const name of ["etcdserverpb.TxnRequest", "etcdserverpb.StatusResponse", "etcdserverpb.WatchResponse"]) {
    const type = MESSAGE_TYPES.get(name)!;
    const desc = descriptorOf(name);
    await fc.assert(
      fc.property(someMessage(type), fc.boolean(), fc.nat({ max: 3 }), (message, useProtoFieldName, indent) => {
        const made = reference.fromBinary(desc, referenceEncode(type, message));
        const text = JSON.stringify(reference.toJson(desc, made, { useProtoFieldName, registry }), null, indent);
        assert.deepEqual(fromJson(type, text), referenceDecode(type, reference.toBinary(desc, made)));
      }),
      round.runs(100),
    );
  }
});

test("the output matches the gateway's JSON: .proto names, zeroes omitted, 64-bit integers as strings, enums by name", () => {
  assert.equal(
    toJson(Member, { ID: 2n ** 64n - 1n, peerURLs: ["http://a:1"] }),
    '{"ID":"18446744073709551615","peerURLs":["http://a:1"]}',
  );
  assert.equal(
    toJson(KeyValue, { key: Buffer.from("a"), createRevision: 2, lease: -1n, value: Buffer.from([255, 254]) }),
    '{"key":"YQ==","create_revision":"2","value":"//4=","lease":"-1"}',
  );
  assert.equal(toJson(AlarmRequest, { action: 1, alarm: 9 }), '{"action":"ACTIVATE","alarm":9}');
  assert.equal(toJson(StatusResponse, { header: {}, dbSizeQuota: 0, isLearner: false }), '{"header":{}}');
  assert.equal(toJson(Compare, { version: 0 }), '{"version":"0"}');
  assert.equal(toJson(LeaseGrantRequest, { TTL: BOUND_MAX }), '{"TTL":"9223372036854775807"}');
});

test("integers are read as numbers or strings, all 64 bits of them", () => {
  for (const [text, id] of [
    ["9223372036854775807", 2n ** 63n - 1n],
    ['"-9223372036854775808"', -(2n ** 63n)],
    ["1e3", 1000n],
    ["12.50e1", 125n],
    ["0.0", 0n],
    ["-0", 0n],
    ['"7"', 7n],
    ["null", 0n],
  ] as const) {
    assert.equal(fromJson(PutRequest, `{"lease":${text}}`).lease, id, text);
  }
  for (const text of [
    "9223372036854775808",
    "1.5",
    "1e-1",
    '"x"',
    '""',
    '" 1"',
    '"007"',
    "true",
    "[1]",
    "1e400",
    '"0x10"',
  ]) {
    assert.throws(() => fromJson(PutRequest, `{"lease":${text}}`), { kind: "MalformedJson" }, text);
  }
  assert.equal(fromJson(RangeRequest, '{"max_mod_revision":"9223372036854775807"}').maxModRevision, BOUND_MAX);
  assert.throws(() => fromJson(KeyValue, '{"version":"9223372036854775807"}'), { kind: "InexactInteger" });
  assert.throws(() => fromJson(Member, '{"ID":-1}'), { kind: "MalformedJson" });
});

test("bytes are read in either alphabet, padded or not", () => {
  for (const text of ["-_8=", "+/8=", "-_8", "+/8"]) {
    assert.deepEqual([...fromJson(PutRequest, `{"key":"${text}"}`).key], [0xfb, 0xff], text);
  }
  assert.equal(fromJson(PutRequest, '{"key":""}').key.length, 0);
  for (const text of ["a", "a===", "+_8=", "Zm9v!", "Zg=", "=", "Zm=9"]) {
    assert.throws(() => fromJson(PutRequest, `{"key":"${text}"}`), { kind: "MalformedJson" }, text);
  }
});

test("a large value is read", () => {
  const key = Buffer.alloc(1_500_000, 7);
  assert.deepEqual(fromJson(PutRequest, toJson(PutRequest, { key })).key, key);
  const text = `{"cancel_reason":"${'\\"'.repeat(200_000)}"}`;
  assert.equal(
    (fromJson(MESSAGE_TYPES.get("etcdserverpb.WatchResponse")!, text) as { cancelReason: string }).cancelReason.length,
    200_000,
  );
});

test("unknown fields, unknown enum names and text after the value are ignored", () => {
  assert.deepEqual(
    fromJson(WatchCreateRequest, '{"filters":["NOPUT","NOPE","toString",1],"prevKv":true,"new":[{"deep":1}]} trailing'),
    { ...WatchCreateRequest.zero(), filters: [0, 1], prevKv: true },
  );
  assert.equal(fromJson(AlarmRequest, '{"action":"constructor"}').action, 0);
  assert.deepEqual(fromJson(PutRequest, "  \n"), PutRequest.zero());
});

test("a duplicate field is rejected, under either name", () => {
  for (const text of ['{"key":"","key":""}', '{"prev_kv":true,"prevKv":true}', '{"lease":null,"lease":1}']) {
    assert.throws(() => fromJson(PutRequest, text), { kind: "MalformedJson", message: /duplicate field/ }, text);
  }
  assert.throws(() => fromJson(RequestOp, '{"request_put":{},"requestRange":{}}'), {
    message: /oneof etcdserverpb.RequestOp.request is already set/,
  });
  assert.equal(fromJson(RequestOp, '{"request_put":{},"requestRange":null}').requestRange, undefined);
});

test("JSON that does not match the message is rejected", () => {
  for (const text of [
    "[]",
    "1",
    "null",
    "{",
    '{"key"',
    '{"key":}',
    '{"key":"YQ=="',
    '{"key":"YQ==",}',
    "{key:1}",
    '{"key":"YQ',
    '{"key":"\\x"}',
    '{"key":tru}',
    '{"lease":01}',
    '{"lease":+1}',
    '{"prev_kv":1}',
    '{"prev_kv":"true"}',
    '{"key":1}',
    '{"key":{}}',
    "\u00a0{}",
  ]) {
    assert.throws(() => fromJson(PutRequest, text), { kind: "MalformedJson" }, text);
  }
  assert.throws(() => fromJson(WatchCreateRequest, '{"filters":[null]}'), { kind: "MalformedJson" });
  assert.throws(() => fromJson(WatchCreateRequest, '{"filters":0}'), { kind: "MalformedJson" });
  assert.throws(() => fromJson(Member, '{"name":"\\ud800"}'), { kind: "MalformedJson" });
});

// covers: GR-05
test("JSON may be nested as deeply as in Go, and no deeper", () => {
  const scan = (text: string): number => new JsonScanner().scan(Buffer.from(text), 0, text.length);
  assert.throws(() => scan("[".repeat(100_000)), { kind: "MalformedJson", message: /exceeded max depth/ });
  assert.equal(scan(`${"[".repeat(10_000)}${"]".repeat(10_000)} `), 20_000);
});

property("the scanner agrees with JSON.parse on what is JSON", async (round) => {
  await fc.assert(
    fc.property(
      fc.json(),
      fc.nat(),
      fc.constantFrom("", '"', "\\", ",", "}", "1", "e", "-", "\u0001"),
      (text, at, edit) => {
        const where = at % (text.length + 1);
        const edited = text.slice(0, where) + edit + text.slice(where);
        const bytes = Buffer.from(edited);
        let isJson = true;
        try {
          JSON.parse(edited);
        } catch {
          isJson = false;
        }
        let rest: string | null = null;
        try {
          const scanner = new JsonScanner();
          const end = scanner.scan(bytes, 0, bytes.length);
          if (end < 0) scanner.finish();
          rest = end < 0 ? "" : bytes.toString("utf8", end).trim();
        } catch (error) {
          assert.equal((error as { kind: string }).kind, "MalformedJson");
        }
        assert.equal(rest === "", isJson, edited);
      },
    ),
    round.runs(300),
  );
});

function hasMaps(type: MessageType<object>): boolean {
  return type.fields.some(({ isAlwaysWritten, message }) => isAlwaysWritten || message?.().name.endsWith("Entry"));
}

const reader = new JsonReader();

test("errors have etcd's texts, including the position", () => {
  // The expected texts are the responses of etcd 3.7.1.
  for (const [text, error] of [
    ['{"key":', "unexpected EOF"],
    ['{"key":tru}', "invalid character '}' in literal true (expecting 'e')"],
    ['{"key":"YQ==",}', "invalid character '}' looking for beginning of object key string"],
    ['{"key":1,"x":01}', "invalid character '1' after object key:value pair"],
    ['{"x":"\u0001"}', "invalid character '\\x01' in string literal"],
    ['{é":1}', "invalid character 'Ã' looking for beginning of object key string"],
    ["null", "proto: syntax error (line 1:1): unexpected token null"],
    ["12x", "proto: syntax error (line 1:1): unexpected token 12"],
    ['{"key":"YQ==","key":"YQ=="}', 'proto: (line 1:15): duplicate field "key"'],
    ['\n {"x":"é\u{1f600}",\n "lease":"x"}', 'proto: (line 2:10): invalid value for int64 field lease: "x"'],
    ['{"prev_kv":{"a":1}}', "proto: (line 1:12): invalid value for bool field prevKv: {"],
    ['{"key":"a"}', 'proto: (line 1:8): invalid value for bytes field key: "a"'],
    ['{"key":"\\ud800"}', "proto: unexpected EOF"],
    ['{"prev_kv":"\\ud800"}', "proto: unexpected EOF"],
    [
      '{"x":"\\ud83d\\ude00\\ud800\\u0041"}',
      'proto: syntax error (line 1:6): invalid escape code "\\\\u0041" in string',
    ],
  ] as const) {
    assert.throws(() => reader.read(PutRequest, Buffer.from(text)), { kind: "MalformedJson", message: error }, text);
  }
  assert.throws(() => reader.read(PutRequest, Buffer.from('{"x":"\xff"}', "latin1")), {
    message: "proto: syntax error (line 1:6): invalid UTF-8 in string",
  });
});

test("an error shows the beginning of a long value", () => {
  const text = Buffer.from(`{"lease":"${"x".repeat(1_000_000)}"}`);
  assert.throws(() => reader.read(PutRequest, text), { message: /^proto: \(line 1:10\): .{1000,1100}x\.\.\.$/ });
});

test("base64 may have escaped slashes and line breaks", () => {
  const key = Buffer.from([255, 255, 255, 254]);
  for (const text of ["\\/\\/\\/\\/\\/g==", "////\\n/g==\\r\\n\\r", "____\\n_g", "\\u002f///\\u002fg=="]) {
    assert.deepEqual(reader.read(PutRequest, Buffer.from(`{"key":"${text}"}`)), PutRequest.encode({ key }), text);
  }
});

test("values of every length are read, in either alphabet", () => {
  for (let length = 0; length < 300; length++) {
    const value = Buffer.from(Array.from({ length }, (_, i) => (i * 151 + length) & 255));
    const expected = PutRequest.encode({ value });
    for (const text of [value.toString("base64"), value.toString("base64url")]) {
      assert.deepEqual(reader.read(PutRequest, Buffer.from(`{"value":"${text}"}`)), expected, text);
    }
  }
  for (const wrong of ["é", "=", "+_", " "]) {
    const text = `{"value":"${"A".repeat(300)}${wrong}${"A".repeat(300)}"}`;
    assert.throws(() => reader.read(PutRequest, Buffer.from(text)), { kind: "MalformedJson" }, wrong);
  }
});

test("transactions are read as deeply nested as the stack allows, and no deeper", () => {
  let txn: Init<TxnRequest> = { compare: [{ key: Buffer.from("a"), version: 0 }] };
  for (let i = 0; i < 499; i++) txn = { success: [{ requestPut: {} }, { requestTxn: txn }] };
  const inner = '{"compare":[{"key":"YQ==","version":"0"}]}';
  const nested = (depth: number): Buffer =>
    Buffer.from('{"success":[{"requestPut":{}},{"request_txn":'.repeat(depth) + inner + "}]}".repeat(depth));
  assert.deepEqual(reader.read(TxnRequest, nested(499)), TxnRequest.encode(txn));
  assert.throws(() => reader.read(TxnRequest, nested(500)), { message: "proto: exceeded max recursion depth" });
  const unknown = `{"x":${"[".repeat(9000)}${"]".repeat(9000)},"key":"YQ=="}`;
  assert.equal(reader.read(RangeRequest, Buffer.from(unknown)).length, 3);
});

test("the scanner separates consecutive values in chunks that are split anywhere", () => {
  const text = Buffer.from('{"a":"}\\""} {"b":[1,{}]}\n12 "x"null');
  const scanner = new JsonScanner();
  const ends: number[] = [];
  for (let at = 0; at < text.length;) {
    const end = scanner.scan(text, at, at + 1);
    if (end >= 0) ends.push(end);
    at = end === at ? at : at + 1;
  }
  scanner.finish();
  assert.deepEqual(ends, [11, 24, 27, 31, 35]);
});

function jsonOf(type: MessageType<object>, bytes: Uint8Array, escapesHtml = false): string {
  const writer = new JsonWriter({ escapesHtml });
  writer.message(type, bytes, 0, bytes.length);
  return Buffer.from(writer.bytes()).toString();
}

test("strings are escaped as in etcd's unary responses, and with HTML escaping in streams", () => {
  const users = AuthUserListResponse.encode({ users: ['<&>\u2028é\u007f\u0001\n\t/"\\', "\u2029\u20aa"] });
  assert.equal(
    jsonOf(AuthUserListResponse, users),
    '{"users":["<&>\u2028é\u007f\\u0001\\n\\t/\\"\\\\","\u2029\u20aa"]}',
  );
  assert.equal(
    jsonOf(AuthUserListResponse, users, true),
    '{"users":["\\u003c\\u0026\\u003e\\u2028é\u007f\\u0001\\n\\t/\\"\\\\","\\u2029\u20aa"]}',
  );
});

property("64-bit integers keep all their digits", async (round) => {
  const someInteger = fc.oneof(fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n), fc.constantFrom(-(2n ** 63n), 2n ** 32n, -1n));
  await fc.assert(
    fc.property(someInteger, (lease) => {
      assert.equal(toJson(KeyValue, { lease }), lease === 0n ? "{}" : `{"lease":"${lease}"}`);
    }),
    round.runs(300),
  );
});

test("base64 of every length matches Node's", () => {
  for (let length = 1; length < 300; length++) {
    const value = Buffer.from(Array.from({ length }, (_, i) => (i * 89 + length) & 255));
    assert.equal(toJson(KeyValue, { value }), `{"value":"${value.toString("base64")}"}`);
  }
});

test("unordered, duplicate and zero fields produce the JSON of the canonical encoding", () => {
  // version 2, key "a", version 3, lease 0
  const bytes = Buffer.from("20020a0161200330" + "00", "hex");
  assert.equal(jsonOf(KeyValue, bytes), '{"key":"YQ==","version":"3"}');
  const answer = Buffer.concat([
    Buffer.from([0x12, bytes.length]),
    bytes,
    RangeResponse.encode({ header: { revision: 7 } }),
    Buffer.from([0x12, 0]),
  ]);
  assert.equal(jsonOf(RangeResponse, answer), '{"header":{"revision":"7"},"kvs":[{"key":"YQ==","version":"3"},{}]}');
});

property("a message in pieces, wherever they are cut, becomes the same JSON as the whole message", async (round) => {
  for (const name of ["RangeResponse", "TxnResponse", "WatchResponse", "StatusResponse", "MemberListResponse"]) {
    const type = MESSAGE_TYPES.get(`etcdserverpb.${name}`)!;
    await fc.assert(
      fc.property(someMessage(type), fc.array(fc.nat({ max: 40 }), { minLength: 1 }), (message, sizes) => {
        const bytes = type.encode(message);
        assert.equal(inPieces(type, bytes, [...sizes, 1]), jsonOf(type, bytes));
      }),
      round.runs(60),
    );
  }
});

test("a large value is converted incrementally, at any nesting depth", () => {
  const value = Buffer.alloc(1_500_000, "value");
  const bytes = TxnResponse.encode({
    responses: [{ responseRange: { kvs: [{ value, lease: 7n }, { value }], count: 2 } }],
  });
  const pieces = new JsonChunkEncoder(TxnResponse, bytes.length, { escapesHtml: false });
  let most = 0;
  let json = "";
  for (let at = 0; at < bytes.length; at += 65_536) {
    const added = Buffer.from(pieces.add(bytes.subarray(at, at + 65_536)));
    most = Math.max(most, added.length);
    json += added.toString();
  }
  assert.equal(json, jsonOf(TxnResponse, bytes));
  assert.ok(most < 90_000);
});

test("events that many messages share are turned into JSON once", () => {
  const writer = new JsonWriter({ escapesHtml: true });
  const shared = new SharedJson({ escapesHtml: true });
  const tail = WatchResponse.encode({ events: [{ kv: { key: Buffer.from("a") } }, { type: 1 }] });
  const events = shared.membersOf(WatchResponse, tail);
  assert.equal(shared.membersOf(WatchResponse, tail), events);
  assert.deepEqual(shared.membersOf(WatchResponse, [tail.subarray(0, 5), tail.subarray(5)]), events);
  const head = WatchResponse.encode({ watchId: 3n });
  for (const [start, end, text] of [
    [0, head.length, '{"watch_id":"3","events":[{"kv":{"key":"YQ=="}},{"type":"DELETE"}]}'],
    [0, 0, '{"events":[{"kv":{"key":"YQ=="}},{"type":"DELETE"}]}'],
  ] as const) {
    writer.reset();
    writer.text("{");
    writer.members(WatchResponse, head, start, end);
    writer.copyMembers(events);
    writer.text("}");
    assert.equal(Buffer.from(writer.bytes()).toString(), text);
  }
});

function inPieces(type: MessageType<object>, bytes: Uint8Array, sizes: readonly number[]): string {
  const pieces = new JsonChunkEncoder(type, bytes.length, { escapesHtml: false });
  const json: Buffer[] = [];
  let at = 0;
  for (let i = 0; i === 0 || at < bytes.length; i++) {
    const end = at + sizes[i % sizes.length]!;
    json.push(Buffer.from(pieces.add(bytes.subarray(at, end))));
    at = end;
  }
  return Buffer.concat(json).toString();
}

property("damaged JSON is refused, or becomes a message that can be written and read again", async (round) => {
  const words = ["true", "[]", "{}", '"key":', "\\u0041", "1.0", "1e2", "==", '"EQUAL"'];
  for (const type of [TxnRequest, WatchCreateRequest, LeaseGrantRequest] as unknown as MessageType<object>[]) {
    const samples = await fc.sample(someMessage(type, 2), { seed: round.seed, numRuns: 10 });
    const texts = samples.map((each) => toJson(type, each));
    for (const chance of round.cases(300)) {
      const text = chance.mutatedText(chance.pick(texts), words);
      const read = round.attempt(() => fromJson(type, text), MalformedJson, InexactInteger);
      if (read !== undefined) assert.deepEqual(fromJson(type, toJson(type, read)), read);
    }
  }
});
