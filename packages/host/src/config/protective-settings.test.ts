import assert from "node:assert/strict";
import { test } from "node:test";
import { start } from "../testing/start-settings.ts";

/** `line` has variables and flags as in a shell. */
function startOf(line: string, file?: string): ReturnType<typeof start> {
  const words = line.split(" ").filter((word) => word !== "");
  const flags = words.filter((word) => word.startsWith("-"));
  const variables = words.filter((word) => !flags.includes(word)).map((word) => word.split("="));
  return start(flags.join(" "), Object.fromEntries(variables), file);
}

const PAIR = "--cert-file=c --key-file=k";
const clientsAt = (urls: string): string => `--listen-client-urls=${urls} --advertise-client-urls=${urls}`;
const OPEN = clientsAt("http://10.0.0.1:2379");
const OPEN_PEER = "--listen-peer-urls=http://10.0.0.1:2380";

const REFUSED: readonly [line: string, error: RegExp, file?: string][] = [
  ["ETCD_ROOT_PASSWD=secret", /rename it to ETCD_ROOT_PASSWORD,/],
  ["--config=etcd.yaml", /use --config-file/],
  ["", /line 2: unknown key tls.cert-file .*security.cert-file may be meant/, "\ntls: { cert-file: c }"],
  ["", /peer-transport-security.client-cert-auth may be/, "client-transport-security: { peer-client-cert-auth: on }"],
  ["", /--client-crl-file may be meant/, "client-ca-file: c"],
  ["", /ETCD_ROOT_PASSWORD may be meant/, "root-password: secret"],
  [`${OPEN} ${PAIR}`, /--cert-file would protect nothing, because http:\/\/10.0.0.1:2379 has no TLS/],
  [`${OPEN} --auto-tls`, /--auto-tls would protect nothing/],
  [`${OPEN} ETCD_CLIENT_CERT_AUTH=true`, /--client-cert-auth would protect nothing/],
  [`${OPEN} ETCD_CA_FILE=ca`, /--trusted-ca-file would protect nothing/],
  [`${OPEN} ETCD_CERTFILE=c ETCD_KEYFILE=k --address=10.0.0.1`, /--cert-file would protect nothing/],
  [`${OPEN_PEER} --peer-client-cert-auth`, /use https:\/\/ in --listen-peer-urls/],
  [
    "",
    /use https:\/\/ in --listen-peer-urls/,
    "listen-peer-urls: http://10.0.0.1:2380\npeer-transport-security: { peer-client-cert-auth: true, trusted-ca-file: a }",
  ],
  [`${clientsAt("https://10.0.0.1:2379")} ${PAIR} --client-crl-file=crl`, /would keep nobody out/],
  ["--peer-cert-file=c --peer-key-file=k --peer-cert-allowed-cn=a", /set --peer-trusted-ca-file/],
];

const CLIENT_CA = "client-transport-security: { trusted-ca-file: b }";
const RECIPIENT = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";

const OWN_PAIR = "address: 10.0.0.1\nclient-transport-security: { cert-file: c, key-file: k }";

/** Each start gets the configuration of the flags in `same`. */
const HONORED: readonly [line: string, same: string, file?: string][] = [
  ["ETCD_CLIENT_CERT_AUHT=yes", "--client-cert-auth"],
  ["ETCD_CA_FILE=ca", "--trusted-ca-file=ca"],
  ["ETCD_PEER_CA_FILE=ca", "--peer-trusted-ca-file=ca"],
  ["ETCD_AUDITLOG=stdout", "--audit-log=stdout", ""],
  ["--client-cert-auth --trusted-ca-file=a --name=b", "--client-cert-auth --trusted-ca-file=a", ""],
  ['ETCD_CLIENT_CERT_AUTH="true"', "--client-cert-auth", "client-transport-security: { client-cert-auth: false }"],
  ["ETCD_TLS_MIN_VERSION=TLS1.3", "--tls-min-version=TLS1.3", "tls-min-version: TLS1.2"],
  [`ETCD_BACKUP_ENCRYPT_TO=${RECIPIENT}`, `--backup-to=/b --backup-encrypt-to=${RECIPIENT}`, "backup-to: /b"],
  ["--client-crl-file=crl", "--trusted-ca-file=b --client-crl-file=crl", CLIENT_CA],
  ["", "--client-cert-auth --trusted-ca-file=a", "client-cert-auth: true\ntrusted-ca-file: a"],
  ["", "--peer-client-cert-auth", "peer-transport-security: { peer-client-cert-auth: 'true' }"],
  ["", "--peer-cert-file=c --peer-key-file=k", "peer-transport-securty: { crt-file: c, key-file: k }"],
  ["", "--peer-cert-file=c --peer-key-file=k", "peer-transport-security: { peer-cert-file: c, key-file: k }"],
  ["", "--peer-trusted-ca-file=c", "peer-transport-security: { ca-file: c }"],
  ["", "--trusted-ca-file=c --client-crl-file=l", "client-transport-security: { ca-file: c, crl-file: l }"],
  ["", `--address=10.0.0.1 ${PAIR} --trusted-ca-file=a`, `${OWN_PAIR}\ntrusted-ca-file: a`],
  ["ETCD_TRUSTED_CA_FILE=a", `--address=10.0.0.1 ${PAIR} --trusted-ca-file=a`, OWN_PAIR],
  ["", "--tls-min-version=TLS1.3", "peer-transport-security: { tls-min-version: TLS1.3 }"],
];

const IN_FORCE: typeof HONORED = [
  ["ETCD_TRUSTED_CA_FILE=a", "--trusted-ca-file=b", CLIENT_CA],
  ["", "--trusted-ca-file=b", `client-cert-auth: true\n${CLIENT_CA}`],
  ["ETCD_CA_FILE=a ETCD_PEER_CA_FILE=a ETCD_CERTFILE=c --address=10.0.0.1", "--address=10.0.0.1"],
  ["ETCD_AUTO_TLS=true --peer-auto-tls", "--address=10.0.0.1", "address: 10.0.0.1"],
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
  // Members of 1.1.0 run with these.
  [`ETCD_CA_FILE=a --address=10.0.0.1 ${PAIR}`],
  ["ETCD_PEER_CLIENT_CERT_AUTH=yes", "listen-peer-urls: http://10.0.0.1:2380"],
  ["", "peer-transport-security: { cert-allowed-cn: a }"],
  ["", "peer-transport-security: { client-cert-auth: true, peer-client-cert-auth: 1 }"],
  ["", `${CLIENT_CA}\npeer-tls: { trusted-ca-file: a }`],
  [`${PAIR} --client-cert-auth`],
  [`${clientsAt("https://10.0.0.1:2379,http://10.0.0.1:2378")} ${PAIR} --client-cert-auth`],
  [`${OPEN} ${PAIR} --listen-metrics-urls=https://10.0.0.1:2381`],
  [`${OPEN_PEER} --peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=ca`],
  [`--address=10.0.0.1 ${OPEN}`],
];

test("a setting that asks for protection stops the start if that cannot be given", async () => {
  for (const [line, error, file] of REFUSED) {
    await assert.rejects(startOf(line, file), ({ message }: Error) => {
      assert.match(message, error, `${line} ${file}: ${message}`);
      return !message.includes("secret");
    });
  }
});

test("one that etcd would ignore applies, unless its protection is in force, and either way with a warning", async () => {
  for (const [table, warning] of [
    [HONORED, /asks for protection, so it applies as --/],
    [IN_FORCE, /is ignored, because other settings give that protection/],
  ] as const) {
    for (const [line, same, file] of table) {
      const { config, warnings } = await startOf(line, file);
      assert.deepEqual(config, (await start(same)).config, `${line} ${file}`);
      assert.match(warnings, warning);
    }
  }
});

test("other programs' variables, settings that are off or in effect, and chosen plaintext URLs change nothing", async () => {
  for (const [line, file] of ACCEPTED) assert.doesNotMatch((await startOf(line, file)).warnings, /applies as/, line);
});
