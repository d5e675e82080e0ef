import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { inviteObservers } from "@quorate/host/pki/local-ca";
import { CommandError, UsageError } from "../command/errors.ts";
import { newClientFile } from "./client-credentials-file.ts";
import { subjectOf } from "./revocation-subject.ts";

const directory = mkdtempSync(join(tmpdir(), "quorate-subject-"));
const original = process.cwd();
process.chdir(directory);
after(() => {
  process.chdir(original);
  rmSync(directory, { recursive: true });
});
mkdirSync("authority");
new BuiltInCa(join(directory, "authority")).create({ wallMs: Date.now, monotonicMs: () => 0 });
const clientFile = newClientFile(directory, { name: "app", days: 1, endpoints: ["https://10.0.0.1:2379"] });
const token = inviteObservers(directory, ["https://10.0.0.1:2380"], Date.now() + 3_600_000);

function subjectIn(contents: string | Buffer, path = "./saved"): ReturnType<typeof subjectOf> {
  writeFileSync(path, contents);
  return subjectOf(path, "");
}

/** Returns the text as editors and shells of several systems save it. */
function savedForms(text: string): (string | Buffer)[] {
  const crlf = text.replaceAll("\n", "\r\n");
  return [text, `\ufeff${crlf}`, text.replaceAll("\n", "  \n"), Buffer.from(`\ufeff${crlf}`, "utf16le")];
}

test("of a client file, only the certificate is sent, however the file was saved", () => {
  const { serialNumber } = new X509Certificate(subjectIn(clientFile).certificate);
  for (const contents of savedForms(clientFile)) {
    const { certificate } = subjectIn(contents);
    assert.equal(new X509Certificate(certificate).serialNumber, serialNumber);
    assert.doesNotMatch(certificate, /KEY/);
  }
});

test("a join token is found in an argument, in what invite printed, and in an environment or unit file", () => {
  assert.equal(subjectOf(` "${token}" `, "").name, token);
  const texts = [
    `On any number of machines, within an hour:  quorate serve --join ${token} --observer\n`,
    `# Observers\nETCD_JOIN="${token}"\nETCD_OBSERVER=true\n`,
    `ExecStart=/usr/bin/quorate serve --join=${token}\nRestart=always\n`,
    `${token.slice(0, 30)}\n${token.slice(30, 60)}\n${token.slice(60)}\n`,
  ];
  for (const contents of texts.flatMap(savedForms)) assert.equal(subjectIn(contents).name, token);
});

test("a name stays a name beside an unrelated file or directory, and with --kind beside any file", () => {
  assert.equal(subjectIn("#!/bin/sh\n", "script").name, "script");
  assert.equal(subjectOf("authority", "").name, "authority");
  assert.equal(subjectIn(clientFile, "app").name, "");
  assert.equal(subjectOf("app", "client").name, "app");
  assert.equal(subjectOf("https://10.0.0.7:2379", "").name, "https://10.0.0.7:2379");
});

test("a path that holds nothing to revoke gets one sentence", () => {
  const fails = (run: () => unknown, type: typeof UsageError | typeof CommandError, message: RegExp): void =>
    assert.throws(run, (error: Error) => message.test(error.message) && error.constructor === type);
  fails(() => subjectOf("keys/web.pem", ""), UsageError, /does not exist; .* such as "web"$/);
  fails(() => subjectOf("./authority", ""), UsageError, /is a directory/);
  fails(() => subjectOf("/dev/zero", ""), UsageError, /neither a certificate nor a join token$/);
  fails(() => subjectIn(""), UsageError, /neither a certificate nor a join token$/);
  fails(() => subjectIn(clientFile.slice(0, 400)), UsageError, /cannot be used/);
  fails(() => subjectIn(readFileSync("authority/authority.pem")), CommandError, /--rotate-ca/);
});
