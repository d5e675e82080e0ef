import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClusterReport } from "@quorate/health";
import { commandFor, rollOrder } from "./roll-command.ts";

test("the leader comes last, the others as they are listed", () => {
  const members = ["a", "b", "c"].map((id) => ({ id, kind: "reported", report: { id, leader: "b", term: 2 } }));
  const order = (report: unknown) => rollOrder(members, report as ClusterReport).map(({ id }) => id);
  assert.deepEqual(order({ members }), ["a", "c", "b"]);
  assert.deepEqual(order({ members: [] }), ["a", "b", "c"]);
});

test("what the cluster says of a member stays one word of the command", () => {
  const member = { id: "1f", name: "a; rm -rf 'x'", clientUrls: ["https://[2001:db8::1]:2379"] };
  assert.equal(
    commandFor("ssh {host} restart {name} {id} {other}", member),
    "ssh 2001:db8::1 restart 'a; rm -rf '\\''x'\\''' 1f {other}",
  );
});
