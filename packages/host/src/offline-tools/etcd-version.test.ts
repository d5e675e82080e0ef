import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeRaftRequest, RaftOp } from "@quorate/api";
import { ClusterVersionSetRequest } from "@quorate/api/messages";
import { NO_BYTES } from "@quorate/platform";
import { Entry, EntryType, index, term } from "@quorate/raft";
import { oldestEtcdOf } from "./etcd-version.ts";

function entryOf(data: Uint8Array): Entry {
  return new Entry(EntryType.Normal, term(1), index(9), data);
}

function versionSet(ver: string): Entry {
  const request = ClusterVersionSetRequest.encode({ ver });
  return entryOf(encodeRaftRequest(0, 1, NO_BYTES, 0, RaftOp.ClusterVersionSet, request, 0, request.length));
}

test("the etcd to start is as new as the cluster, its unapplied entries and, from 3.6 on, the storage", () => {
  const table: [storage: string, cluster: string | null, unapplied: Entry[], etcd: string][] = [
    ["3.7.0", "3.7.0", [], "3.7"],
    ["3.6.0", "3.6.0", [entryOf(NO_BYTES), entryOf(Buffer.from([0xff]))], "3.6"],
    ["3.6.0", "3.7.0", [], "3.7"],
    ["3.7.0", "3.6.0", [], "3.7"],
    ["3.6.0", "3.6.0", [versionSet("3.7.0")], "3.7"],
    ["3.7.0", "3.7.0", [versionSet("3.6.0")], "3.7"],
    ["", "3.5.0", [], "3.5"],
    ["3.7.0", "3.4.0", [], "3.4"],
    ["", null, [versionSet("3.5.0")], "3.5"],
    ["3.7.0", "3.0.0", [], "3.7"],
    ["3.7.0", null, [], "3.7"],
  ];
  for (const [storage, cluster, unapplied, etcd] of table) {
    assert.equal(oldestEtcdOf(storage, cluster, unapplied), etcd, `${storage} ${cluster} ${unapplied.length}`);
  }
});
