import assert from "node:assert/strict";
import { test } from "node:test";
import { type MemberListing, mergeListings } from "./inventory.ts";

const nameOf = (hour: number): string => `quorate-20260101T0${hour}0000Z-rev${hour}-c1.db`;

function listing(member: string, place: string, hours: readonly number[], problem = ""): MemberListing {
  return {
    member,
    response: {
      place,
      problem,
      backups: hours.map((hour) => ({ name: nameOf(hour), sizeBytes: 1, isOwn: false, series: "" })),
    },
  };
}

test("a backup appears once, with the members that list it, whether or not they share a directory", () => {
  const { places, backups } = mergeListings([
    listing("m2", "/b", [1, 3]),
    listing("m1", "/b", [2, 3]),
    listing("m3", "", []),
  ]);
  assert.deepEqual(places, ["/b"]);
  assert.deepEqual(
    backups.map(({ revision, members }) => `${revision} ${members}`),
    ["1 m2", "2 m1", "3 m1,m2"],
  );
});

test("members whose backups may be missing are reported", () => {
  assert.deepEqual(mergeListings([{ member: "m1", response: "it is etcd" }, listing("m2", "/b", [], "denied")]), {
    places: [],
    backups: [],
    problems: ["m1 did not list its backups: it is etcd", "m2 cannot list /b: denied"],
  });
});

test("hints about certificates name the command's flags, not the client library's options", () => {
  const { problems } = mergeListings([{ member: "m1", response: "an unknown authority; pass it as tls.ca" }]);
  assert.match(problems[0]!, /; name the CA certificate with --cacert$/);
});
