import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { type Config, configOf } from "./config.ts";
import { configFrom, parseArguments, parseEnvironment } from "./read-config.ts";

function configWith(settings: Readonly<Record<string, string>>): Config {
  return configOf(new Map(Object.entries(settings)), false);
}

test("--backup-to alone takes hourly backups, and keeps all for a day and one a day for thirty days", () => {
  assert.equal(configWith({}).backups, null);
  assert.deepEqual(configWith({ "backup-to": "s3://vault/a/" }).backups, {
    destination: "s3://vault/a",
    everyMs: 3_600_000,
    keep: { allMs: 86_400_000, thinned: [{ periodMs: 86_400_000, count: 30 }] },
    continuousMs: null,
    encryption: null,
    serverSideEncryption: null,
    settings: { to: "s3://vault/a", every: "1h", keep: "24h,30d" },
  });
});

test("an interval may be in days, or as Go writes durations", () => {
  const everyMsOf = (text: string): unknown => configWith({ "backup-to": "/b", "backup-every": text }).backups?.everyMs;
  assert.deepEqual(["1d", "1h30m"].map(everyMsOf), [86_400_000, 5_400_000]);
});

test("invalid values are rejected with their flag's name", () => {
  const refused = {
    "backup-to": ["gs://vault"],
    "backup-every": ["", "0", "-1h", "10ms", "5", "hourly"],
    "backup-continuous": ["10", "100ms", "often"],
    "backup-keep": ["", "7", "0h", "30d,24h", "24h,1d", "24h,", "1.5h", "1y", "12m"],
  };
  for (const [name, texts] of Object.entries(refused)) {
    for (const text of texts) {
      assert.throws(
        () => configWith({ "backup-to": "/b", [name]: text }),
        { kind: "Config", message: new RegExp(`^--${name}`) },
        text,
      );
    }
  }
});

test("--backup-continuous takes an interval, or stands alone for 10 s, and must not keep too many increments", () => {
  const intervalOf = (...args: string[]) =>
    configOf(parseArguments([...args, "--backup-to=/b"]), false).backups!.continuousMs;
  const typed = [
    [],
    ["--backup-continuous"],
    ["--backup-continuous", "1m"],
    ["--backup-continuous=true"],
    ["--backup-continuous=false"],
  ];
  assert.deepEqual(
    typed.map((args) => intervalOf(...args)),
    [null, 10_000, 60_000, 10_000, null],
  );
  assert.throws(() => intervalOf("--backup-continuous=1s", "--backup-keep=7d"), /more than 500000 increments/);
});

test("an interval without a destination causes a warning", () => {
  assert.deepEqual(configWith({ "backup-every": "5m" }).notices, ["--backup-every has no effect without --backup-to"]);
});

test("quotes and whitespace in an environment variable are stripped without a warning, and a remote path is rejected", () => {
  const { settings, suspicious } = parseEnvironment({ ETCD_BACKUP_TO: ' "s3://vault" ' }, new Map());
  assert.deepEqual([configOf(settings, false).backups?.destination, suspicious], ["s3://vault", []]);
  assert.throws(() => configWith({ "backup-to": "backup@nas:/srv" }), /--backup-to: this names another machine/);
});

test("a data or WAL directory with an unexpanded name is not created, and one that exists stays in use", (t) => {
  const root = mkdtempSync(join(tmpdir(), "quorate-"));
  t.after(() => rmSync(root, { recursive: true }));
  const started = (flag: string, path: string): Config =>
    configFrom({ settings: new Map([[flag, path]]), file: null, origins: new Map() });
  const literal = join(root, "$HOME");
  for (const flag of ["data-dir", "wal-dir"]) {
    for (const path of ["~/quorate", literal]) assert.throws(() => started(flag, path), /expanded: write the path out/);
  }
  mkdirSync(literal);
  const { dataDirectory, notices } = started("data-dir", literal);
  assert.equal(dataDirectory, literal);
  assert.equal(started("wal-dir", `${literal}/new/wal`).walDirectory, `${literal}/new/wal`);
  assert.match(notices.join(), /^--data-dir has a variable .* names the directory/);
});

test("server-side encryption takes S3's algorithms, and a KMS key implies aws:kms", () => {
  const of = (algorithm: string, key = "", to = "s3://vault"): unknown =>
    configWith({ "backup-to": to, "backup-s3-sse": algorithm, "backup-s3-sse-kms-key-id": key }).backups
      ?.serverSideEncryption;
  assert.deepEqual(of(" aes256"), { algorithm: "AES256", kmsKeyId: null });
  assert.deepEqual(of("", "alias/backups"), { algorithm: "aws:kms", kmsKeyId: "alias/backups" });
  assert.throws(() => of("kms"), /must be one of AES256, aws:kms/);
  assert.throws(() => of("AES256", "alias/backups"), /AES256 uses no KMS key/);
  assert.throws(() => of("aws:kms", "a\r\nx-amz-acl: public-read"), /must be the ID, ARN or alias/);
  assert.throws(() => of("AES256", "", "/backups"), /needs an s3:\/\/ destination/);
});
