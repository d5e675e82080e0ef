import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { bytesOfEdited, editedForm, secondsOf } from "../drafts.ts";
import { changedFields, readObject, withHiddenData, yamlOf } from "./kubernetes.ts";
import { bytesOfHex, hexLines, layOutJson, readValue } from "./value.ts";

function bytes(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

describe("a value", () => {
  it("is recognised by its bytes", () => {
    const kinds: readonly (readonly [string, string])[] = [
      ["", "empty"],
      ['{"a":1}', "json"],
      [" [1]", "json"],
      ["5", "text"],
      ["{a}", "text"],
      ["a: 1\nb:\n  - x\n  - y\n", "yaml"],
      ["# settings\nname: x\nlist:\n- a\n", "yaml"],
      ["Note: this is\nquite some text\nof a letter", "text"],
      ["http://host", "text"],
      ["\0\u0001\u0002", "bytes"],
      ["k8s\0", "kubernetes"],
      ["k8s:enc:aescbc:v1:key1:", "encrypted"],
    ];
    for (const [text, kind] of kinds) assert.equal(readValue(bytes(text)).kind, kind, text);
    assert.equal(readValue(Uint8Array.of(0xff)).kind, "bytes");
  });

  it("in JSON is pretty-printed without changing names, numbers or strings", () => {
    const stored = '{"a":12345678901234567890,"a":1.0,"b":[],"c":{},"d":["x, y: {\\"z\\"}",null,[true]]}';
    const lines = [
      "{",
      '  "a": 12345678901234567890,',
      '  "a": 1.0,',
      '  "b": [],',
      '  "c": {},',
      '  "d": [',
      '    "x, y: {\\"z\\"}",',
      "    null,",
      "    [",
      "      true",
      "    ]",
      "  ]",
      "}",
    ];
    assert.equal(layOutJson(stored), lines.join("\n"));
    assert.equal(layOutJson(lines.join("\n")), lines.join("\n"));
    assert.equal(layOutJson(`["${"x".repeat(5_000_000)}"]`).length, 5_000_008);
  });

  it("round-trips through the editor", () => {
    const values = ["", "a\nb", "a\r\nb\r\n", "a\r\nb\n", "a\rb", "\ufeffa", "\0"].map(bytes);
    const forms = values.map((value) => editedForm(value).form);
    assert.deepEqual(forms, ["text", "text", "crlf", "hex", "hex", "text", "hex"]);
    for (const value of [...values, Uint8Array.of(0xff, 0)]) assert.deepEqual(bytesOfEdited(editedForm(value)), value);
  });

  it("is shown as a hex dump with its text", () => {
    assert.deepEqual(hexLines(bytes("Hello\n"), 4), ["00000000  48 65 6c 6c  Hell", "00000004  6f 0a        o·"]);
    assert.deepEqual(bytesOfHex("48 6\n5"), bytes("He"));
    assert.deepEqual([bytesOfHex("486"), bytesOfHex("zz")], [null, null]);
  });
});

describe("an object of Kubernetes", () => {
  const key = bytes("/registry/secrets/shop/db");
  const secret = (password: string) => ({
    apiVersion: "v1",
    kind: "Secret",
    metadata: { annotations: { applied: JSON.stringify({ stringData: { password } }), team: "shop" } },
    data: { password, user: "YW5u" },
    "unknown field 9": [password],
  });

  it("is a Secret by its kind, or by its key if it is corrupt", () => {
    assert.equal(readObject(bytes("elsewhere"), bytes(JSON.stringify(secret("a"))), 1)?.isSecret, true);
    assert.equal(readObject(key, bytes("k8s\0hunter2"), 1)?.isSecret, true);
    assert.equal(readObject(key, bytes('{"apiVersion":"v1","kind":"ConfigMap"}'), 1)?.isSecret, false);
  });

  it("hides a Secret's data and its copies, and still shows which of it has changed", () => {
    const [before, after] = [withHiddenData(secret("hunter2")), withHiddenData(secret("hunter3"), secret("hunter2"))];
    assert.doesNotMatch(yamlOf([before, after]), /hunter|YW5u/);
    assert.match(yamlOf(after), /team: shop/);
    assert.deepEqual(
      changedFields(before, after).map(({ path }) => path),
      ["metadata.annotations.applied", "data.password", '["unknown field 9"]'],
    );
  });
});

describe("a time to live", () => {
  it("is parsed from common duration formats", () => {
    const texts = ["90", "30s", "5m", "1h 30m", "2 d", "0", "", "x", "5 weeks", "1.5h"];
    assert.deepEqual(texts.map(secondsOf), [90, 30, 300, 5400, 172_800, null, null, null, null, null]);
  });
});
