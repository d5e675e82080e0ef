import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { Drafts, draftOf } from "./drafts.ts";

const draft = draftOf(null);

describe("unsaved drafts", () => {
  it("survive any login, and are hidden from other users", () => {
    const drafts = new Drafts();
    drafts.of("ann").set("a", draft);
    assert.equal(drafts.of(null).size, 0);
    assert.equal(drafts.of("ann").get("a"), draft);
    assert.equal(drafts.of("bob").size, 0);
    assert.equal(drafts.of("ann").get("a"), draft);
  });

  it("pass to the user who logs in while editing", () => {
    const drafts = new Drafts();
    drafts.of(null).set("a", draft);
    assert.equal(drafts.of("ann").get("a"), draft);
    assert.equal(drafts.of(null).size, 0);
  });

  it("do not replace each other at a login", () => {
    const drafts = new Drafts();
    const anonymous = draftOf(null);
    drafts.of("ann").set("a", draft);
    drafts.of(null).set("a", anonymous);
    assert.equal(drafts.of("ann").get("a"), draft);

    drafts.of("ann").delete("a");
    assert.equal(drafts.isEmpty, false);
    assert.equal(drafts.of("ann").get("a"), anonymous);
  });
});
