import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { basicConstraints, buildCertificate } from "@quorate/certificates/testing";
import { property } from "@quorate/platform/testing";
import { connect } from "../connect.ts";
import { type ClientFile, ClientFileSource, decodeClientFile, encodeClientFile, pemsOf } from "./client-file.ts";

const directory = mkdtempSync(join(tmpdir(), "quorate-client-file-"));
after(() => rmSync(directory, { recursive: true }));

const authority = buildCertificate({ name: "authority", extensions: [basicConstraints(true)] });

function fileOf(name: string, endpoints = ["https://10.0.0.1:2379"], notAfter = new Date("2049-01-01")): ClientFile {
  const { key, pem } = buildCertificate({ name, by: authority, notAfter });
  return { endpoints, key, certificate: new X509Certificate(pem), authorities: [new X509Certificate(authority.pem)] };
}

function plain(file: ClientFile): object {
  return { endpoints: file.endpoints, ...pemsOf(file) };
}

const BLOCK = /-----BEGIN[^-]*-----[^-]*-----END[^-]*-----\n/g;
/** Ways in which a file gets mangled, in the order in which they can happen. */
const HABITS: readonly ((text: string) => string)[] = [
  (text) => text.replace(BLOCK, "") + text.match(BLOCK)!.reverse().join(""),
  (text) => text.replace(/^([\w+/]{64})\n(?!-)/gm, "$1"),
  (text) => text.replace(/^endpoints: .*/m, (line) => `${line.replaceAll(",", ", ")} # ours`),
  (text) => text.replace("endpoints:", "Endpoints ="),
  (text) => `Defaulted container "quorate"\n# endpoints: https://before:2379\n${text}Wrote it.\n`,
  (text) => text.replaceAll("\n", "\n\n"),
  (text) => text.replaceAll("\n", " \t\n"),
  (text) => text.replace(/^/gm, "    "),
  (text) => text.trimEnd(),
];
const ENCODINGS: readonly ((text: string) => string | Uint8Array)[] = [
  (text) => text,
  (text) => Buffer.from(text),
  (text) => Buffer.from(`\ufeff${text}`),
  (text) => Buffer.from(`\ufeff${text}`, "utf16le"),
  (text) => Buffer.from(`\ufeff${text}`, "utf16le").swap16(),
];

property("a client file parses to the same contents, however it was mangled in transit", (round) => {
  for (const random of round.cases(200)) {
    const hosts = ["10.0.0.1", "[fd00::1]", "db-0.db.svc"];
    const endpoints = Array.from(
      { length: 1 + random.below(7) },
      (_, i) => `${random.pick(["http", "https"])}://${random.pick(hosts)}:${2379 + i}`,
    );
    const file = fileOf("app", endpoints);
    const text = HABITS.reduce((before, habit) => (random.oneIn(3) ? habit(before) : before), encodeClientFile(file));
    const saved = random.pick(ENCODINGS)(text.replaceAll("\n", random.pick(["\n", "\r\n", "\r", "\r\r\n"])));
    assert.deepEqual(plain(decodeClientFile(saved)), plain(file));
  }
});

test("a file that is truncated or lacks a line is rejected without revealing its key", () => {
  const text = encodeClientFile(fileOf("app")).trimEnd();
  const lines = text.split("\n");
  const cut = Array.from({ length: text.length }, (_, length) => text.slice(0, length));
  // The first line is a comment.
  const thinned = lines.slice(1).map((_, i) => lines.toSpliced(i + 1, 1).join("\n"));
  for (const damaged of [...cut, ...thinned]) {
    assert.throws(
      () => decodeClientFile(damaged),
      ({ message }: Error) => /\bit\b/.test(message) && !/[\w+/]{20}/.test(message),
      damaged,
    );
  }
});

test("each kind of invalid file has its own error message", () => {
  const [file, other] = [fileOf("app"), fileOf("other")];
  const text = encodeClientFile(file);
  const locked = file.key.export({ type: "pkcs8", format: "pem", cipher: "aes-128-cbc", passphrase: "x" }) as string;
  for (const [given, reason] of [
    [join(directory, "missing.pem"), /the client file \S+missing.pem cannot be used: ENOENT/],
    ["", /the name of the client file is empty/],
    [new Uint8Array(), /it is empty/],
    [authority.pem, /no line "endpoints: …"/],
    [text + encodeClientFile(other), /several keys/],
    [`endpoints: b\n${text}`, /several lines/],
    [encodeClientFile({ ...file, key: other.key }), /no certificate that fits its key/],
    [text.replace(pemsOf(file).key, locked), /its key is encrypted/],
    [text.replace("https://", "ftp://"), /"ftp:\S+" is not a valid endpoint/],
    [Buffer.from(text).toString("base64url"), /: the client file cannot be used: it is neither a path nor PEM$/],
  ] as const) {
    assert.throws(() => new ClientFileSource(given), reason);
  }
});

test("each connection rereads the file, and uses the previous contents while it is being replaced", () => {
  const path = join(directory, "app.pem");
  const [ended, renewed] = [fileOf("app", undefined, new Date("2021-02-03")), fileOf("app")];
  writeFileSync(path, encodeClientFile(ended));
  const source = new ClientFileSource(path);
  assert.throws(() => source.tls(), /app.pem expired on 2021-02-03: .*cluster certificates --renew/);
  assert.throws(() => connect({ file: path }), /expired on/);
  writeFileSync(path, encodeClientFile(renewed));
  assert.deepEqual(source.tls(), pemsOf(renewed));
  writeFileSync(path, "");
  assert.deepEqual(source.tls(), pemsOf(renewed));
});

test("QUORATE_CLIENT_FILE applies only without endpoints, not with invalid ones", (t) => {
  const untyped = connect as (...given: unknown[]) => unknown;
  t.after(() => delete process.env.QUORATE_CLIENT_FILE);
  delete process.env.QUORATE_CLIENT_FILE;
  assert.throws(() => connect(), /addresses of members.*file.*QUORATE_CLIENT_FILE/);
  process.env.QUORATE_CLIENT_FILE = join(directory, "missing.pem");
  assert.throws(() => connect(), /missing.pem/);
  assert.throws(() => connect({ namespace: "app/" }), /missing.pem/);
  assert.throws(() => untyped(undefined), /none was given/);
  assert.throws(() => untyped({ hosts: "a:2379" }), /connect\(\) has no option "hosts"/);
  assert.throws(() => connect("app.pem"), /connect\(\{ file: "app.pem" \}\)/);
});
