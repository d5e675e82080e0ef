import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { ZapLog } from "../log/zap-log.ts";
import { MachineClock } from "../system/clock.ts";
import { environmentName, FLAGS } from "./flags.ts";
import { printedConfig } from "./print-config.ts";
import { configFrom, type FoundSettings, findSettings, parseArguments } from "./read-config.ts";
import { redactedArguments } from "./secret-redaction.ts";

const directory = mkdtempSync(join(tmpdir(), "printed-config-"));
after(() => rmSync(directory, { recursive: true }));

const log = new ZapLog({ level: "error", format: "json", clock: new MachineClock(), write: () => {} });

function found(args: readonly string[], fromVariables: readonly string[] = []): FoundSettings {
  const origins = new Map(fromVariables.map((name) => [name, environmentName(name)]));
  return { settings: parseArguments(args), file: null, origins };
}

function printed(settings: FoundSettings): string {
  return printedConfig(configFrom(settings), settings);
}

const SET = [
  "--name=m1",
  "--grpc-keepalive-min-time=7s",
  "--cert-file=a #1.pem",
  "--key-file=b.pem",
  "--peer-client-cert-auth",
  "--peer-cert-allowed-cn=x,y",
  "--cors=http://a:1,http://b:1",
  "--max-txn-ops=0x7",
  "--pre-vote=F",
  "--raft-read-timeout=9s",
];

test("given settings are printed as a configuration file with their origin, and the defaults as comments", () => {
  const [, ...lines] = printed(found(SET, ["name", "cert-file"])).split("\n");
  assert.deepEqual(lines.slice(0, lines.indexOf("")), [
    'name: "m1" # ETCD_NAME',
    "max-txn-ops: 7 # flag",
    "grpc-keepalive-min-time: 7000000000 # 7s, flag",
    "# --raft-read-timeout: 9s (flag; a file cannot say it)",
    "pre-vote: false # flag",
    'cors: "http://a:1,http://b:1" # flag',
    "client-transport-security:",
    '  cert-file: "a #1.pem" # ETCD_CERT_FILE',
    '  key-file: "b.pem" # flag',
    "peer-transport-security:",
    "  client-cert-auth: true # flag",
    '  allowed-cn: ["x", "y"] # flag',
  ]);
  const defaults = lines.slice(lines.indexOf("") + 1, -1);
  assert.ok(defaults.every((line) => line.startsWith("# ")));
  for (const line of [
    '# data-dir: "m1.etcd"',
    '# initial-cluster: "m1=http://localhost:2380"',
    "# grpc-keepalive-timeout: 20s",
  ]) {
    assert.ok(defaults.includes(line), line);
  }
});

test("the printed file gives the same configuration again", async () => {
  const first = found(SET.filter((each) => !each.startsWith("--raft")));
  const path = join(directory, "printed.yml");
  writeFileSync(path, printed(first));
  const again = await findSettings(parseArguments([`--config-file=${path}`]), log);
  assert.deepEqual(configFrom(again!), configFrom(first));
  assert.ok(printed(again!).includes(`name: "m1" # ${path}\n`));
});

test("a setting that applies from another place or under an old name has that as its origin", async (t) => {
  const before = process.env;
  t.after(() => {
    process.env = before;
  });
  process.env = { ETCD_TLS_MIN_VERSON: "TLS1.3", ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK: "true" };
  const withoutFile = printed((await findSettings(new Map(), log))!);
  assert.match(withoutFile, /^tls-min-version: "TLS1.3" # ETCD_TLS_MIN_VERSON$/m);
  assert.match(withoutFile, /^feature-gates: .* # ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK$/m);

  const path = join(directory, "strays.yml");
  writeFileSync(path, "peer-transport-security: { cert-file: a, key-file: b, peer-client-cert-auth: true }");
  const text = printed((await findSettings(parseArguments([`--config-file=${path}`, "--host-whitelist=a"]), log))!);
  for (const line of [
    `  cert-file: "a" # ${path}`,
    "  client-cert-auth: true # peer-transport-security.peer-client-cert-auth",
    'tls-min-version: "TLS1.3" # ETCD_TLS_MIN_VERSON',
    'host-whitelist: "a" # --host-whitelist',
  ]) {
    assert.ok(text.split("\n").includes(line), line);
  }
});

test("the defaults include what --address implies", () => {
  const lines = printed(found(["--address=10.0.0.5", "--data-dir=/data"])).split("\n");
  for (const line of [
    '# name: "10.0.0.5"',
    '# listen-client-urls: "https://10.0.0.5:2379,https://127.0.0.1:2379"',
    "# client-transport-security.client-cert-auth: true",
    '# peer-transport-security.trusted-ca-file: "/data/authority/authority.pem"',
  ]) {
    assert.ok(lines.includes(line), line);
  }
});

test("settings without effect and dangerous ones are noted", () => {
  assert.match(printed(found(["--max-wals=7"])), /^# Note: --max-wals has no effect: .*\nmax-wals: 7 # flag$/m);
});

test("every flag is there, once", () => {
  const lines = printed(found([])).split("\n");
  for (const { name, fileKey } of FLAGS) {
    const isSetting = !["config-file", "version", "print-config"].includes(name);
    const key = `# ${fileKey ?? `--${name}`}: `;
    assert.equal(lines.filter((line) => line.startsWith(key)).length, isSetting ? 1 : 0, name);
  }
});

test("secrets are shown nowhere", () => {
  const args = [
    "--discovery-token=s3cret",
    "-discovery-password",
    "s3cret",
    "--discovery-user=me:s3cret",
    "--discovery-endpoints=http://a:1",
  ];
  const text = printed(found(args));
  assert.ok(!text.includes("s3cret"));
  assert.ok(text.includes('--discovery-user: "me:(hidden)" (flag)'));
  assert.deepEqual(redactedArguments([...args, "--name", "s"]), [
    "--discovery-token=(hidden)",
    "-discovery-password",
    "(hidden)",
    "--discovery-user=me:(hidden)",
    "--discovery-endpoints=http://a:1",
    "--name",
    "s",
  ]);
});
