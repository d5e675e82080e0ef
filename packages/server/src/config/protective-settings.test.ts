import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { silentLog } from "@quorate/platform";
import { configFrom, findSettings, parseArguments, rootPasswordIn } from "./read-config.ts";

const directory = mkdtempSync(join(tmpdir(), "quorate-test-"));
const path = join(directory, "etcd.yaml");
after(() => rmSync(directory, { recursive: true }));

/** Returns the error of a start, or "starts". `line` has variables and flags as in a shell. */
async function outcomeOf(line: string, file?: string): Promise<string> {
  const words = line.split(" ").filter((word) => word !== "");
  const flags = words.filter((word) => word.startsWith("-"));
  if (file !== undefined) writeFileSync(path, file);
  const before = process.env;
  process.env = Object.fromEntries(words.filter((word) => !flags.includes(word)).map((word) => word.split("=")));
  try {
    const given = parseArguments(file === undefined ? flags : [...flags, `--config-file=${path}`]);
    configFrom((await findSettings(given, { ...silentLog, fatal: assert.fail }))!);
    return "starts";
  } catch (error) {
    return (error as Error).message;
  } finally {
    process.env = before;
  }
}

const PAIR = "--cert-file=c --key-file=k";
const clientsAt = (urls: string): string => `--listen-client-urls=${urls} --advertise-client-urls=${urls}`;
const OPEN = clientsAt("http://10.0.0.1:2379");
const OPEN_PEER = "--listen-peer-urls=http://10.0.0.1:2380";

const REFUSED: readonly [line: string, error: RegExp, file?: string][] = [
  ["ETCD_CLIENT_CERT_AUHT=true", /rename it to ETCD_CLIENT_CERT_AUTH,/],
  ["ETCD_ROOT_PASSWD=secret", /rename it to ETCD_ROOT_PASSWORD,/],
  ["ETCD_CA_FILE=ca", /rename it to ETCD_TRUSTED_CA_FILE,/],
  [`ETCD_CERTFILE=c --address=10.0.0.1 ${OPEN}`, /rename it to ETCD_CERT_FILE,/],
  ["ETCD_PEER_CA_FILE=ca", /rename it to ETCD_PEER_TRUSTED_CA_FILE,/],
  ["ETCD_CLIENT_CERT_ALLOWED_CN=a", /set client-transport-security.allowed-cn in a configuration file/],
  ["ETCD_AUDITLOG=stdout", /ETCD_AUDIT_LOG/, "name: a"],
  ["--config=etcd.yaml", /use --config-file/],
  ["--client-cert-auth", /^--client-cert-auth would be ignored.*client-transport-security.client-cert-auth/, "name: a"],
  ['ETCD_CLIENT_CERT_AUTH="true"', /^ETCD_CLIENT_CERT_AUTH would be ignored/, "name: a"],
  ["ETCD_TRUSTED_CA_FILE=a", /would be ignored/, "client-transport-security: { trusted-ca-file: b }"],
  ["ETCD_BACKUP_ENCRYPT_TO=age1", /would be ignored/, "name: a"],
  ["--peer-crl-file=crl", /works only without a configuration file/, "name: a"],
  ["", /line 2: unknown key client-cert-auth .*security.client-cert-auth may be meant/, "\nclient-cert-auth: true"],
  ["", /peer-transport-security.cert-file may be meant/, "peer-transport-securty: { cert-file: c }"],
  ["", /peer-transport-security.cert-file may be meant/, "peer-transport-security: { peer-cert-file: c }"],
  ["", /peer-transport-security.trusted-ca-file may be meant/, "peer-transport-security: { ca-file: c }"],
  ["", /--client-crl-file works only without/, "client-transport-security: { crl-file: c }"],
  ["", /cert-file may be meant/, "tls: { cert-file: c }"],
  ["", /set ETCD_ROOT_PASSWORD/, "root-password: secret"],
  [`${OPEN} ${PAIR}`, /--cert-file would protect nothing, because http:\/\/10.0.0.1:2379 has no TLS/],
  [`${OPEN} --auto-tls`, /--auto-tls would protect nothing/],
  [`${OPEN} ETCD_CLIENT_CERT_AUTH=true`, /--client-cert-auth would protect nothing/],
  [`${OPEN_PEER} --peer-client-cert-auth`, /use https:\/\/ in --listen-peer-urls/],
  [`${clientsAt("https://10.0.0.1:2379")} ${PAIR} --client-crl-file=crl`, /would keep nobody out/],
  ["--peer-cert-file=c --peer-key-file=k --peer-cert-allowed-cn=a", /set --peer-trusted-ca-file/],
];

const ACCEPTED: readonly [line: string, file?: string][] = [
  // Kubernetes sets these for Services named etcd and etcd-client.
  ["ETCD_SERVICE_HOST=a ETCD_PORT=a ETCD_PORT_2379_TCP=a ETCD_CLIENT_PORT=a ETCD_CLIENT_SERVICE_PORT=1"],
  ["ETCD_CERT_DIR=d ETCD_CERT=c ETCD_KEY=k ETCD_CACERT=a ETCD_ENV_FILE=e ETCD_LOG_FILE=l ETCD_PASSWORD=p"],
  ["ETCD_CLIENT_CA_FILE=a ETCD_CLIENT_CRT_FILE=c ETCD_CLIENT_CERT_PATH=c ETCD_CA_CERT_FILE=a ETCD_CA_KEY_FILE=k"],
  ["ETCD_CA_FILE=a ETCD_CERTFILE=c ETCD_KEYFILE=k --address=10.0.0.1"],
  ["ETCD_CA_FILE= ETCD_CLIENT_CERT_AUHT=false"],
  ["ETCD_CA_FILE=ca --trusted-ca-file=ca"],
  ["ETCD_ROOT_PASSWORD=p ETCD_AUTO_TLS=false ETCD_CERT_FILE= ETCD_TLS_MIN_VERSION=TLS1.2 --name=b", "name: a"],
  ["ETCD_AUTO_TLS=1", "client-transport-security: { auto-tls: yes }"],
  ["", "client-transport-security: { ca-file: a, trusted-ca-file: a }\npeer-transport-security: { ca-file: }"],
  ["", "client-cert-auth: false\ncolour: red"],
  [`${PAIR} --client-cert-auth`],
  [`${clientsAt("https://10.0.0.1:2379,http://10.0.0.1:2378")} ${PAIR} --client-cert-auth`],
  [`${OPEN} ${PAIR} --listen-metrics-urls=https://10.0.0.1:2381`],
  [`${OPEN_PEER} --peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=ca`],
  [`--address=10.0.0.1 ${OPEN}`],
];

test("a setting that asks for protection and would be ignored stops the start", async () => {
  for (const [line, error, file] of REFUSED) {
    const outcome = await outcomeOf(line, file);
    assert.match(outcome, error, `${line} ${file}: ${outcome}`);
    assert.doesNotMatch(outcome, /secret/);
  }
});

test("other programs' variables, settings that are off or in effect, and chosen plaintext URLs do not", async () => {
  for (const [line, file] of ACCEPTED) assert.equal(await outcomeOf(line, file), "starts", `${line} ${file}`);
});

test("the root password's file wins over the variable, and must hold a password", () => {
  const file = join(directory, "password");
  const environment = { ETCD_ROOT_PASSWORD: "other", ETCD_ROOT_PASSWORD_FILE: file };
  assert.throws(() => rootPasswordIn(environment), /cannot be read: ENOENT$/);
  writeFileSync(file, "\n");
  assert.throws(() => rootPasswordIn(environment), /is empty/);
  writeFileSync(file, " a b \n\n");
  assert.equal(rootPasswordIn(environment), " a b ");
  assert.equal(rootPasswordIn({ ETCD_ROOT_PASSWORD: "" }), undefined);
});
