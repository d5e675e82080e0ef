import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { type Draft, Drafts } from "./drafts.ts";

const draft: Draft = { base: null, edited: { form: "text", text: "mine" }, file: null, timeToLive: "" };

describe("unsaved drafts", () => {
  it("survive a new login of the same user, and are hidden from other users", () => {
    const drafts = new Drafts();
    drafts.of("ann").set("a", draft);
    assert.equal(drafts.of(null).size, 0);
    assert.equal(drafts.of("ann").get("a"), draft);
    assert.equal(drafts.of("bob").size, 0);
    assert.equal(drafts.of("ann").size, 0);
  });

  it("pass to the user who logs in while editing", () => {
    const drafts = new Drafts();
    drafts.of(null).set("a", draft);
    assert.equal(drafts.of("ann").get("a"), draft);
    assert.equal(drafts.of(null).size, 0);
  });
});
