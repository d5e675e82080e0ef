import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { backupFlags, backupSettingsIn } from "@quorate/health";
import { silentLog } from "@quorate/platform";
import { generateHybridIdentity, generateX25519Identity, identityToRecipient } from "age-encryption";
import * as fc from "fast-check";
import { isIdentity, parseRecipients } from "./age-keys.ts";
import { configOf } from "./config.ts";
import { findSettings, parseArguments, parseEnvironment } from "./read-config.ts";
import { redactedArguments, redactedValue } from "./secret-redaction.ts";

const IDENTITIES = [await generateX25519Identity(), await generateHybridIdentity()] as const;
const [A, B] = [await identityToRecipient(IDENTITIES[0]), await identityToRecipient(await generateX25519Identity())];
const [P, Q] = [await identityToRecipient(IDENTITIES[1]), await identityToRecipient(await generateHybridIdentity())];

test("the library's keys are valid", () => {
  assert.ok(IDENTITIES.every(isIdentity));
  assert.deepEqual(parseRecipients(`${A},${B},${A}`), [A, B]);
  assert.deepEqual(parseRecipients(`${P},${Q},${P}`), [P, Q]);
});

test("post-quantum and classic recipients cannot be mixed, in flags, a variable or a file", async (t) => {
  const file = join(mkdtempSync(join(tmpdir(), "quorate-")), "config.yaml");
  t.after(() => rmSync(dirname(file), { recursive: true }));
  writeFileSync(file, `backup-to: /b\nbackup-encrypt-to:\n  - ${P}\n  - ${A}\n`);
  const log = { ...silentLog, fatal: () => {} };
  const sources = [
    parseArguments(["--backup-to=/b", `--backup-encrypt-to=${A}`, `--backup-encrypt-to=${P}`]),
    parseArguments(["--backup-to=/b", `--backup-encrypt-to=# ops\n${P}\n${Q}\n# spare\n${A}\n`]),
    parseEnvironment({ ETCD_BACKUP_TO: "/b", ETCD_BACKUP_ENCRYPT_TO: `${P},${A}` }, new Map()).settings,
    (await findSettings(parseArguments([`--config-file=${file}`]), log))!.settings,
  ];
  for (const settings of sources) assert.throws(() => configOf(settings, false), /cannot mix post-quantum/);
});

test("printed flags say what to remove from a recorded mix of recipients, and drop none", () => {
  const printed = (encryptTo: string): string => backupFlags({ to: "/b", encryptTo, ca: "false" });
  assert.match(printed(`${P},${A}`), new RegExp(`${P},${A} --backup-ca=false  # first remove either the post-quantum`));
  for (const alike of [`${P},${Q}`, `${A},${B}`]) assert.doesNotMatch(printed(alike), /#/);
});

test("recipients may be written as people paste them", () => {
  const texts = [
    ` ${A} , ${B},`,
    `"${A}" '${B}'`,
    `["${A}", "${B}"]`,
    `\ufeff# one, two\r\n${A} # ops, EU\r\n\r\n${B}\r\n`,
    `${A} # ops\n,${B}`,
  ];
  for (const text of texts) assert.deepEqual(parseRecipients(text), [A, B], text);
  assert.deepEqual(parseRecipients(`${A}\n# retired: ${A},${B}`), [A]);
});

test("a repeated flag adds recipients, and the printed flags give the same settings", () => {
  const backupsOf = (args: string): ReturnType<typeof configOf>["backups"] =>
    configOf(parseArguments(args.trim().split(" ")), false).backups;
  const backups = backupsOf(
    `--backup-to s3://vault --backup-encrypt-to ${A} --backup-encrypt-to=${B} --backup-ca=false --backup-s3-sse-kms-key-id k`,
  )!;
  assert.deepEqual(backups.encryption, { recipients: [A, B], carriesCa: false });
  assert.deepEqual(backupsOf(backupFlags(backupSettingsIn(JSON.stringify(backups.settings)))), backups);
  const { settings } = parseEnvironment({ ETCD_BACKUP_TO: "/b", ETCD_BACKUP_ENCRYPT_TO: `"${A}"\r` }, new Map());
  assert.deepEqual(configOf(settings, false).backups?.encryption, { recipients: [A], carriesCa: true });
});

test("a malformed recipient is rejected with its cause", () => {
  const causes = {
    "": /is empty/,
    "# none": /is empty/,
    [A.slice(0, -1)]: /the recipient is mistyped or incomplete/,
    [`${A},${P}q`]: /recipient 2 is mistyped/,
    "ssh-ed25519 AAAAC3": /is an SSH key/,
    [`age1yubikey1${"q".repeat(59)}`]: /belongs to an age plugin/,
    "/etc/key.txt": /is not an age public key/,
  };
  for (const [text, cause] of Object.entries(causes)) assert.throws(() => parseRecipients(text), cause);
});

test("every mistyped character of a recipient is detected", async () => {
  const typo = fc.tuple(fc.nat(A.length - 1), fc.constantFrom(..."abcdefghijklmnopqrstuvwxyzAQ0123456789"));
  const detects = ([at, character]: [number, string]): void => {
    if (A[at] !== character)
      assert.throws(() => parseRecipients(A.slice(0, at) + character + A.slice(at + 1)), { kind: "Config" });
  };
  await fc.assert(fc.property(typo, detects), { seed: 1, numRuns: 500 });
});

test("a private key is rejected, and appears in no message and no log line", () => {
  const [key] = IDENTITIES;
  const omitsKey = (text: string): boolean => !text.toUpperCase().includes(key.slice(20));
  for (const text of [key, key.toLowerCase(), `# public key: ${A}\n${key}\n`]) {
    assert.throws(
      () => parseRecipients(text),
      ({ message }: Error) => /was given a private key/.test(message) && omitsKey(message),
    );
    assert.ok(omitsKey(redactedValue("backup-encrypt-to", text)));
    assert.ok(omitsKey(redactedArguments(["--backup-encrypt-to", text, `--backup-encrypt-to=${text}`]).join()));
    assert.throws(
      () => parseArguments(["--backup-encrypt-to", A, text]),
      ({ message }: Error) => omitsKey(message),
    );
  }
});
