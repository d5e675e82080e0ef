import assert from "node:assert/strict";
import { test } from "node:test";
import { deleteOldWitness, drillSignOf } from "./witness-fencing.ts";

test("only a recovery in the directory and at the address of a member that used the witness deletes the record", () => {
  const site = {
    cached: { id: 9n, location: "/share", usedFrom: "here" },
    fingerprint: "here",
    hasListedAddress: true,
  };
  assert.equal(drillSignOf(9n, site), null);
  assert.match(drillSignOf(8n, site)!, /no member is known/);
  assert.match(drillSignOf(9n, { ...site, cached: undefined })!, /no member is known/);
  assert.match(drillSignOf(9n, { ...site, fingerprint: "there" })!, /copied/);
  assert.match(drillSignOf(9n, { ...site, hasListedAddress: false })!, /listed address/);
});

test("a record that is not found does not count as deleted", async () => {
  const problemOf = (outcome: Promise<boolean>) =>
    deleteOldWitness({ delete: () => outcome }, { clusterId: 7n, witnessId: 9n });
  assert.equal(await problemOf(Promise.resolve(true)), null);
  assert.match((await problemOf(Promise.resolve(false)))!, /unmounted share/);
  assert.equal(await problemOf(Promise.reject(new Error("no credentials"))), "no credentials");
});
