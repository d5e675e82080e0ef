import assert from "node:assert/strict";
import { test } from "node:test";
import { certificatesIn, pemText } from "./pem.ts";
import { buildCertificate } from "./testing/certificate-builder.ts";

const [one, two] = ["one", "two"].map((name) => buildCertificate({ name }).pem) as [string, string];
const MARK = "\ufeff";

test("every certificate of a PEM file is found, whatever its encoding and whitespace", () => {
  const both = `${one}${two}`;
  for (const [what, file] of [
    ["as openssl writes them", both],
    ["comments and empty lines", `# ours\n\n${one}\n\nof the others:\n${two}\n# end`],
    ["Windows' line ends", both.replaceAll("\n", "\r\n")],
    ["carriage returns alone", both.replaceAll("\n", "\r")],
    ["a mark in front", `${MARK}${both}`],
    ["two files with marks, joined", `${MARK}${one}${MARK}${two}`],
    ["UTF-16", Buffer.from(`${MARK}${both}`, "utf16le")],
    ["indented, as in YAML", both.replace(/^/gm, "    ")],
    ["no line end after the last", both.trimEnd()],
  ] as const) {
    const read = certificatesIn(pemText(typeof file === "string" ? Buffer.from(file) : file));
    assert.deepEqual(
      read.map((each) => each.subject),
      ["CN=one", "CN=two"],
      what,
    );
  }
});

test("a file with a corrupt certificate, or with none, is rejected entirely", () => {
  const der = Buffer.from(one.replace(/-----.*-----|\s/g, ""), "base64");
  for (const [file, reason] of [
    [`${one}${two.slice(0, 200)}`, /./],
    [`${two.slice(0, 200)}\n${one}`, /./],
    [one.replace(/^M.{20}/m, ""), /./],
    [der, /not PEM/],
    ["", /not PEM/],
    [buildCertificate({ name: "key" }).keyPem, /it has a key/],
  ] as const) {
    assert.throws(() => certificatesIn(pemText(typeof file === "string" ? Buffer.from(file) : file)), reason);
  }
});
