import assert from "node:assert/strict";
import { test } from "node:test";
import type { CaReport } from "@quorate/health";
import { handoverOf, KeyFetcher } from "./key-handover.ts";

/** The fetcher of the member "new". Each voter's peer URL is its ID, and only "old" sends the key. */
class Fixture {
  voters = ["old"];
  issuer = "ca";
  readonly asked: string[] = [];
  readonly fetcher = new KeyFetcher({
    host: { id: "new", members: () => this.voters.map((id) => ({ id, name: id, peerUrls: [id], isLearner: false })) },
    issuer: () => this.issuer,
    fetchKey: async (urls, ca) => {
      this.asked.push(...urls);
      return urls.includes("old") ? `key of ${ca}` : null;
    },
  });
}

test("a member fetches the key once it votes, last from a voter that was removed meanwhile", async () => {
  const fixture = new Fixture();
  assert.equal(await fixture.fetcher.attempt(), null);
  fixture.voters = ["new", "other"];
  assert.equal(await fixture.fetcher.attempt(), "key of ca");
  assert.deepEqual(fixture.asked, ["other", "old"]);
});

test("a key is discarded if a rotation has replaced its CA during the request", async () => {
  const fixture = new Fixture();
  fixture.voters = ["old", "new"];
  const attempt = fixture.fetcher.attempt();
  fixture.issuer = "next";
  assert.equal(await attempt, null);
});

function reportOf(heldKeys?: CaReport["heldKeys"], phase: CaReport["phase"] = "trust"): CaReport {
  return { rotationCount: 1, phase, waitingMembers: [], removedKeyHolders: [], ...(heldKeys && { heldKeys }) };
}

test("the handover is complete only if each key of the removed voter has a remaining holder", () => {
  const own = reportOf({ old: true, next: true });
  const [hasOld, hasNext] = [reportOf({ old: true, next: false }), reportOf({ old: false, next: true })];
  assert.equal(handoverOf(own, [hasOld, hasNext]), "complete");
  assert.equal(handoverOf(own, [hasOld]), "incomplete");
  assert.equal(handoverOf(own, [reportOf({ old: true }, "none")]), "incomplete");
  assert.equal(handoverOf(own, [reportOf()]), "unknown");
  assert.equal(handoverOf(own, []), "unknown");
});

test("a removed voter does not keep a key that a rotation has replaced", () => {
  assert.equal(handoverOf(reportOf({ old: true, next: false }), [reportOf({ next: true }, "reissue")]), "complete");
});

test("a removed voter that cannot read its key file deletes it only if a remaining voter holds the key", () => {
  const [lacks, holds] = [reportOf({ ca: false }, "none"), reportOf({ ca: true }, "none")];
  assert.equal(handoverOf(lacks, [lacks]), "incomplete");
  assert.equal(handoverOf(lacks, []), "unknown");
  assert.equal(handoverOf(lacks, [holds]), "complete");
});
