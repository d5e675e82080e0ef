import assert from "node:assert/strict";
import { test } from "node:test";
import { diagnoseMembers, kinds, member } from "../testing/reports.ts";

test("a member that advertises another peer URL than the list has makes the cluster degraded", () => {
  const { health, findings } = diagnoseMembers([member(1), member(2, { peerUrls: ["http://new:2380"] }), member(3)]);
  assert.equal(health, "degraded");
  assert.equal(
    findings[0]!.title,
    "m2 advertises the peer URL http://new:2380, but the member list has http://m2:2380.",
  );
  assert.deepEqual(findings[0]!.commands, ["member update a2 --peer-urls=http://new:2380"]);
});

test("advertising an IP address for a listed DNS name is no finding while the other members reach that name", () => {
  const moved = member(2, { peerUrls: ["http://10.0.0.2:2380"] });
  const prober = member(1, { links: [{ id: "a2", isCut: false, clockAheadMs: 0 }] });
  assert.deepEqual(kinds(diagnoseMembers([prober, moved, member(3)])), []);
  assert.ok(kinds(diagnoseMembers([member(1), moved, member(3)])).includes("peer-url-differs"));
});

test("the only member may change its port on loopback", () => {
  const at = (url: string): string[] =>
    kinds(diagnoseMembers([member(1, { peerUrls: [url] }, { peerUrls: ["http://localhost:2380"] })]));
  assert.ok(!at("http://127.0.0.1:4001").includes("peer-url-differs"));
  assert.ok(at("http://10.0.0.1:2380").includes("peer-url-differs"));
});

test("the only member may advertise the address of its listed name", () => {
  const alone = member(1, { peerUrls: ["http://10.0.0.1:2380"] }, { peerUrls: ["http://db.example:2380"] });
  assert.ok(!kinds(diagnoseMembers([alone])).includes("peer-url-differs"));
});
