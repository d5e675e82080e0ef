/** Tests lock discovery from the keys of leases, and the parsing of routes. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { Lease } from "./lease-calls.ts";
import { LockFinder, lockNameOf, shownAt } from "./lock-finder.ts";

const never = new AbortController().signal;

/** Leases by their ids, each with a lock of its own. */
function idsOf(count: number): readonly string[] {
  return Array.from({ length: count }, (_, i) => (i + 1).toString(16).padStart(16, "0"));
}

async function leaseWithLock(id: string): Promise<Lease> {
  const digits = id.replace(/^0+/, "");
  return {
    id,
    secondsLeft: 10,
    grantedSeconds: 10,
    keys: [Buffer.from(`lock-${digits}/${digits}`), Buffer.from("other")],
  };
}

describe("locks", () => {
  it("are recognized by a key that ends with its own lease ID", () => {
    const lease = "00000000000000ab";
    assert.equal(lockNameOf(Buffer.from("a/b/ab"), lease), "a/b");
    for (const key of ["a/b/ac", "ab", "/ab", "a/AB", "a/0ab"]) assert.equal(lockNameOf(Buffer.from(key), lease), null);
    assert.equal(lockNameOf(Buffer.from("a/-1"), "ffffffffffffffff"), "a");
  });

  it("are discovered over several rounds, so that each round is cheap", async () => {
    const finder = new LockFinder();
    const ids = idsOf(300);
    const asked: string[] = [];
    const read = (id: string): Promise<Lease> => {
      asked.push(id);
      return leaseWithLock(id);
    };
    await finder.look(ids, read, never);
    assert.deepEqual([asked.length, finder.lookedAt, finder.names.length], [200, 200, 200]);
    await finder.look(ids, read, never);
    assert.deepEqual([asked.length, finder.lookedAt, finder.names.length], [350, 300, 300]);
    assert.equal(asked[300], ids[0], "after the new ones, those come again that were looked at longest ago");
  });
});

describe("a route", () => {
  it("names a lock, a lease or all of them", () => {
    assert.deepEqual(shownAt(""), { kind: "all" });
    assert.deepEqual(shownAt("2ab"), { kind: "lease", id: "00000000000002ab" });
    const { kind, ...lock } = shownAt("lock//a/\\xff") as { kind: string; name: Uint8Array; text: string };
    assert.deepEqual(
      [kind, Buffer.from(lock.name), lock.text],
      ["lock", Buffer.from([0x2f, 0x61, 0x2f, 0xff]), "/a/\\xff"],
    );
  });
});
