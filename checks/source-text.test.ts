import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { sourceText } from "./source-text.ts";

/** Returns the comments of a source text, without the surrounding whitespace. */
function commentsOf(text: string): string {
  return sourceText(text).comments.trim();
}

describe("a source's comments and code", () => {
  it("keep their offsets", () => {
    const text = "a; // one\n/* two\n */ b;";
    assert.deepEqual(sourceText(text), { code: "a;       \n      \n    b;", comments: "   // one\n/* two\n */   " });
  });

  it("are separated correctly when strings and regular expressions look like comments", () => {
    assert.equal(commentsOf('f("// no", `/* no */`); // yes'), "// yes");
    assert.equal(commentsOf("text.replace(/\\/\\*[/*]/, 1); // yes"), "// yes");
    assert.equal(commentsOf("x = a / b; // yes, a / b"), "// yes, a / b");
  });
});
