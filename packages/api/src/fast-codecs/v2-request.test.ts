import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_BYTES } from "@quorate/platform";
import { Writer } from "@quorate/protobuf";
import { ClusterMemberAttrSetRequest, ClusterVersionSetRequest } from "../messages/index.ts";
import { encodeRaftRequest, RaftOp, RaftRequestView } from "./raft-request.ts";
import { decodeV2Request, v2AttributesRequest, withV2Request } from "./v2-request.ts";

/** Encodes a v2 request as etcd 3.4 does: with every field, including empty ones. */
function v2(method: string, path: string, value: string): Uint8Array {
  const writer = new Writer();
  writer.byte(0x08);
  writer.varintBig(0xabcd_0000_1234_5678n);
  [method, path, value].forEach((text, i) => {
    writer.stringField(((i + 2) << 3) | 2, text);
  });
  for (const field of [5, 7, 9, 10, 11]) {
    writer.byte(field << 3);
    writer.byte(0);
  }
  writer.stringField((6 << 3) | 2, "");
  return writer.copy();
}

function viewOf(data: Uint8Array): RaftRequestView {
  const view = new RaftRequestView();
  view.decode(data, 0, data.length);
  return view;
}

const ATTRIBUTES = { name: "m1", clientUrls: ["http://a:1", "http://b:2"] };
const PUBLISH = {
  method: "PUT",
  path: "/0/members/8e9e05c52164694d/attributes",
  value: '{"name":"m1","clientURLs":["http://a:1","http://b:2"]}',
};

test("member attributes and the cluster version appear as their v3 operations, with their request ID", () => {
  let view = viewOf(v2(PUBLISH.method, PUBLISH.path, PUBLISH.value));
  assert.equal(view.op, RaftOp.ClusterMemberAttrSet);
  assert.deepEqual([view.idHigh, view.idLow], [0xabcd, 0x1234_5678]);
  const set = ClusterMemberAttrSetRequest.decode(view.buffer, view.start, view.end);
  assert.equal(set.memberID, 0x8e9e_05c5_2164_694dn);
  assert.deepEqual(set.memberAttributes, ATTRIBUTES);

  view = viewOf(v2("PUT", "/0/version", "3.4.0"));
  assert.equal(view.op, RaftOp.ClusterVersionSet);
  assert.equal(ClusterVersionSetRequest.decode(view.buffer, view.start, view.end).ver, "3.4.0");
});

test("QGET and SYNC have no effect", () => {
  for (const method of ["QGET", "SYNC"]) assert.equal(viewOf(v2(method, "", "")).op, RaftOp.DowngradeVersionTest);
});

test("any other v2 request is an unknown operation", () => {
  for (const data of [
    v2("PUT", "/1/key", "value"),
    v2("DELETE", "/1/key", ""),
    v2("PUT", "/0/version", "newest"),
    v2("PUT", "/0/members/1/attributes", "no JSON"),
  ]) {
    assert.equal(viewOf(data).op, RaftOp.None);
  }
});

test("a v3 put of the key PUT is no v2 request", () => {
  assert.equal(decodeV2Request(Buffer.from("22050a03505554a20602080a", "hex")), null);
});

test("an entry that also carries a v2 request keeps its operation and its ID", () => {
  const bytes = ClusterMemberAttrSetRequest.encode({ memberID: 0x8e9e_05c5_2164_694dn, memberAttributes: ATTRIBUTES });
  assert.deepEqual(v2AttributesRequest(bytes, 0, bytes.length), PUBLISH);
  const plain = encodeRaftRequest(1, 2, NO_BYTES, 0, RaftOp.ClusterMemberAttrSet, bytes, 0, bytes.length);
  const { op, idHigh, idLow, buffer, start, end } = viewOf(withV2Request(plain, PUBLISH));
  assert.deepEqual([op, idHigh, idLow], [RaftOp.ClusterMemberAttrSet, 1, 2]);
  assert.deepEqual(Buffer.from(buffer.subarray(start, end)), Buffer.from(bytes));
});
