import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { bytesOfEdited, editedForm, secondsOf } from "../drafts.ts";
import { kubernetesLines, readKubernetes } from "./kubernetes.ts";
import { bytesOfHex, hexLines, layOutJson, readValue } from "./value.ts";

function bytes(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

/** A field of protobuf that holds bytes or a message. */
function field(number: number, ...contents: readonly (string | Uint8Array)[]): Uint8Array {
  const content = Buffer.concat(contents.map((each) => (typeof each === "string" ? Buffer.from(each) : each)));
  return Buffer.concat([Buffer.of((number << 3) | 2, content.length), content]);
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
    assert.deepEqual(hexLines(bytes("Hello\n"), 4, 16), ["00000010  48 65 6c 6c  Hell", "00000014  6f 0a        o·"]);
    assert.deepEqual(bytesOfHex("48 6\n5"), bytes("He"));
    assert.deepEqual([bytesOfHex("486"), bytesOfHex("zz")], [null, null]);
  });
});

describe("an object of Kubernetes", () => {
  const metadata = field(1, field(1, "shop"), field(3, "default"), field(11, field(1, "app"), field(2, "web")));
  const object = [metadata, field(2, field(3, "Always"), Uint8Array.of(4 << 3, 30)), field(3, field(1, "123456789"))];
  const stored = Buffer.concat([
    Buffer.from("k8s\0"),
    field(1, field(1, "v1"), field(2, "Pod")),
    field(2, ...object),
    field(3, ""),
  ]);

  it("says what it is, and shows its fields", () => {
    const read = readKubernetes(stored)!;
    const { apiVersion, kind, name, namespace } = read;
    assert.deepEqual([apiVersion, kind, name, namespace], ["v1", "Pod", "shop", "default"]);
    assert.deepEqual(kubernetesLines(read, 100), [
      "metadata:",
      '  name: "shop"',
      '  namespace: "default"',
      "  labels:",
      '    1: "app"',
      '    2: "web"',
      "spec:",
      '  3: "Always"',
      "  4: 30",
      "status:",
      '  1: "123456789"',
    ]);
    assert.equal(kubernetesLines(read, 3).length, 3);
  });

  it("may be malformed", () => {
    for (let end = 4; end < stored.length - 2; end++) {
      const read = readKubernetes(stored.subarray(0, end));
      assert.equal(read, null, `${end}`);
    }
  });
});

describe("a time to live", () => {
  it("is parsed from common duration formats", () => {
    const texts = ["90", "30s", "5m", "1h 30m", "2 d", "0", "", "x", "5 weeks", "1.5h"];
    assert.deepEqual(texts.map(secondsOf), [90, 30, 300, 5400, 172_800, null, null, null, null, null]);
  });
});
