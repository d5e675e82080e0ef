import assert from "node:assert/strict";
import { test } from "node:test";
import { Callers } from "./survivors.ts";

test("a caller's peer URLs are kept when its next request names none", () => {
  const callers = new Callers({ clusterId: 0xc1n, isRemoved: () => false });
  const ids = { "x-server-from": "a", "x-etcd-cluster-id": "c1" };
  callers.heard({ ...ids, "x-peerurls": "http://10.0.0.4:2380" });
  callers.heard(ids);
  assert.deepEqual(callers.members[0]?.peerUrls, ["http://10.0.0.4:2380"]);
});
