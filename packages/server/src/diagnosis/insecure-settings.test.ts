import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { configOf } from "@quorate/host/config/config";
import { parseArguments } from "@quorate/host/config/read-config";
import { secretFlagsIn } from "@quorate/host/config/secret-redaction";
import { insecureSettingsOf, listensOnlyLocally, type SecurityState } from "./insecure-settings.ts";

/** Flags by name. Null removes a flag. */
type Flags = Readonly<Record<string, string | null>>;
type Setup = Partial<SecurityState> & { readonly flags?: Flags };

const STATE: SecurityState = {
  isAuthEnabled: true,
  isObserver: false,
  hasPeerPort: true,
  isDebuggerOpen: false,
  secretArguments: [],
  environment: {},
  modeOf: () => 0o700,
};
const clientUrls = (url: string): Flags => ({ "listen-client-urls": url, "advertise-client-urls": url });
const peerUrls = (url: string): Flags => ({ "listen-peer-urls": url, "initial-advertise-peer-urls": url });
const clientKeys: Flags = { "cert-file": "/k/c.pem", "key-file": "/k/c.key" };
const peerKeys: Flags = { "peer-cert-file": "/k/p.pem", "peer-key-file": "/k/p.key" };
const clientCa: Flags = { "client-cert-auth": "true", "trusted-ca-file": "/k/ca.pem" };
const peerCa: Flags = { "peer-client-cert-auth": "true", "peer-trusted-ca-file": "/k/peer-ca.pem" };
const SECURE: Flags = {
  "data-dir": "/data",
  ...clientUrls("https://10.0.0.1:2379"),
  ...peerUrls("https://10.0.0.1:2380"),
  ...{ ...clientKeys, ...peerKeys, ...clientCa, ...peerCa },
};
const DISCOVERY: Flags = { "discovery-token": "token", "discovery-endpoints": "https://10.0.0.9:2379" };
const ENCRYPTED: Flags = { "backup-encrypt-to": "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p" };
const S3: Flags = { "backup-to": "s3://bucket/prefix", ...ENCRYPTED };

function without(...groups: readonly Flags[]): Flags {
  return Object.fromEntries(groups.flatMap((group) => Object.keys(group).map((name) => [name, null])));
}

function configWith(flags: Flags) {
  const given = Object.entries(flags).filter(([, value]) => value !== null);
  return configOf(parseArguments(given.map(([name, value]) => `--${name}=${value}`)), false);
}

function found({ flags, ...state }: Setup, base: Flags = SECURE) {
  return insecureSettingsOf(configWith({ ...base, ...flags }), { ...STATE, ...state });
}

function idsOf(setup: Setup, base?: Flags): string[] {
  return found(setup, base).map(({ id }) => id);
}

/** Each row: an ID, a change of {@link SECURE} that causes it, and the changes that its remedy describes, one for each choice. */
const CASES: readonly (readonly [id: string, cause: Setup, ...remedies: Setup[]])[] = [
  ["authentication-off", { isAuthEnabled: false }, { isAuthEnabled: true }],
  [
    "loopback-without-authentication",
    { isAuthEnabled: false, flags: clientUrls("http://[::1]:2379") },
    { isAuthEnabled: true },
  ],
  ["anonymous-reader", { flags: { "anonymous-reader": "web" } }, { flags: { "anonymous-reader": null } }],
  [
    "watches-outlive-permissions",
    { flags: { "recheck-watch-permissions": "false" } },
    { flags: { "recheck-watch-permissions": null } },
  ],
  ["low-bcrypt-cost", { flags: { "bcrypt-cost": "9" } }, { flags: { "bcrypt-cost": null } }],
  [
    "client-plaintext",
    { flags: clientUrls("https://10.0.0.1:2379,http://0.0.0.0:2378") },
    { flags: { ...clientUrls("https://0.0.0.0:2379"), ...clientKeys } },
  ],
  ["client-without-mtls", { flags: without(clientCa) }, { flags: clientCa }],
  [
    "client-auto-tls",
    { flags: { ...without(clientKeys, clientCa), "auto-tls": "true" } },
    { flags: { "auto-tls": null, ...clientKeys } },
  ],
  ["client-system-cas", { flags: { "trusted-ca-file": null } }, { flags: { "trusted-ca-file": "/k/ca.pem" } }],
  [
    "peer-plaintext",
    { flags: { ...peerUrls("http://10.0.0.1:2380"), ...without(peerKeys, peerCa) } },
    { flags: { ...peerUrls("https://10.0.0.1:2380"), ...peerKeys, ...peerCa } },
  ],
  ["peer-without-mtls", { flags: without(peerCa) }, { flags: peerCa }],
  [
    "peer-auto-tls",
    { flags: { ...without(peerKeys, peerCa), "peer-auto-tls": "true" } },
    { flags: { "peer-auto-tls": null, ...peerKeys } },
  ],
  ["peer-system-cas", { flags: { "peer-trusted-ca-file": null } }, { flags: { "peer-trusted-ca-file": "/k/own.pem" } }],
  [
    "peer-accepts-clients",
    { flags: { "peer-trusted-ca-file": "/k/ca.pem" } },
    { flags: { "peer-cert-allowed-cn": "member" } },
    { flags: peerCa },
  ],
  [
    "peer-skips-san-verification",
    { flags: { "peer-skip-client-san-verification": "true" } },
    { flags: { "peer-skip-client-san-verification": null } },
    { flags: { "peer-cert-allowed-cn": "member" } },
  ],
  [
    "metrics-without-mtls",
    { flags: { "listen-metrics-urls": "http://0.0.0.0:2381" } },
    { flags: { "listen-metrics-urls": "http://127.0.0.1:2381" } },
    { flags: { "listen-metrics-urls": "https://0.0.0.0:2381", "trusted-ca-file": "/k/ca.pem" } },
  ],
  ["pprof", { flags: { "enable-pprof": "true" } }, { flags: { "enable-pprof": null } }],
  ["debugger", { isDebuggerOpen: true }, { isDebuggerOpen: false }],
  ["cors-wildcard", { flags: { cors: "*" } }, { flags: { cors: "https://app.test" } }, { flags: { cors: null } }],
  [
    "host-wildcard",
    { isAuthEnabled: false, flags: { ...clientUrls("http://127.0.0.1:2379"), "host-whitelist": "*" } },
    { flags: { "host-whitelist": "localhost,127.0.0.1" } },
    { isAuthEnabled: true },
  ],
  [
    "discovery-plaintext",
    { flags: { ...DISCOVERY, "discovery-endpoints": "10.0.0.9:2379" } },
    { flags: { "discovery-endpoints": "https://10.0.0.9:2379" } },
  ],
  [
    "discovery-skips-verification",
    { flags: { ...DISCOVERY, "discovery-insecure-skip-tls-verify": "true" } },
    { flags: { "discovery-insecure-skip-tls-verify": null, "discovery-cacert": "/k/ca.pem" } },
  ],
  ["backups-unencrypted", { flags: { "backup-to": "/backups" } }, { flags: ENCRYPTED }],
  [
    "backups-plaintext",
    { flags: S3, environment: { AWS_ENDPOINT_URL: ' "http://10.0.0.9:9000"\r' } },
    { environment: { AWS_ENDPOINT_URL: "https://10.0.0.9:9000" } },
  ],
  ["backups-skip-verification", { flags: S3, environment: { NODE_TLS_REJECT_UNAUTHORIZED: "0" } }, { environment: {} }],
  ["secret-in-arguments", { secretArguments: ["join-secret"] }, { secretArguments: [] }],
  ["data-directory-permissions", { modeOf: (path) => (path === "/data" ? 0o755 : 0o600) }, { modeOf: () => 0o700 }],
  ["key-file-permissions", { modeOf: (path) => (path === "/k/p.key" ? 0o644 : 0o700) }, { modeOf: () => 0o640 }],
  ["no-fsync", { flags: { "unsafe-no-fsync": "true" } }, { flags: { "unsafe-no-fsync": null } }],
];

/** The flags in remedies that are not the member's: one of `ctl member update`, and one of Node. */
const OF_OTHER_PROGRAMS = ["peer-urls", "inspect"];

for (const [id, cause, ...remedies] of CASES) {
  test(`${id} is reported, and its remedy fixes it without causing another insecure setting`, () => {
    const before = found(cause);
    const setting = before.find((each) => each.id === id);
    assert.ok(setting, String(idsOf(cause)));
    for (const remedy of remedies) {
      const after = idsOf({ ...cause, ...remedy, flags: { ...cause.flags, ...remedy.flags } });
      const others = before.map((each) => each.id).filter((each) => each !== id);
      assert.deepEqual(
        after.filter((each) => !others.includes(each)),
        [],
      );
    }
    const tried = [...OF_OTHER_PROGRAMS, ...remedies.flatMap(({ flags = {} }) => Object.keys(flags))];
    for (const [, flag] of setting.remedy.matchAll(/--([a-z-]+)/g)) assert.ok(tried.includes(flag!), flag);
  });
}

test("the reference lists exactly these IDs, in this order", () => {
  const page = readFileSync(new URL("../../../../docs/reference/insecure-settings.md", import.meta.url), "utf8");
  assert.deepEqual(
    [...page.matchAll(/^\| `([a-z-]+)` \|/gm)].map(([, id]) => id),
    CASES.map(([id]) => id),
  );
});

test("with authentication on, mTLS by etcd's flags and by --address has no insecure setting", () => {
  assert.deepEqual(idsOf({}), []);
  for (const address of ["10.0.0.1", "a.test", "127.0.0.1"]) assert.deepEqual(idsOf({}, { address }), [], address);
});

test("a start without flags has one insecure setting, and listens only locally", () => {
  assert.deepEqual(idsOf({ isAuthEnabled: false }, {}), ["loopback-without-authentication"]);
  assert.ok(listensOnlyLocally(configWith({}), STATE));
  assert.ok(!listensOnlyLocally(configWith({ "listen-metrics-urls": "http://0.0.0.0:2381" }), STATE));
  assert.ok(!listensOnlyLocally(configWith({ address: "10.0.0.1" }), STATE));
});

test("a plaintext peer port on loopback is reported once it is a way around authentication", () => {
  assert.deepEqual(idsOf({}, {}), ["peer-plaintext"]);
});

test("an observer's join token in the arguments is reported, but not the peer port that it does not open", () => {
  const flags = { ...peerUrls("http://10.0.0.1:2380"), ...without(peerKeys, peerCa) };
  assert.deepEqual(idsOf({ flags, isObserver: true, hasPeerPort: false }), []);
  assert.deepEqual(idsOf({ secretArguments: ["join"] }), []);
  assert.deepEqual(idsOf({ secretArguments: ["join"], isObserver: true }), ["secret-in-arguments"]);
});

test("a bcrypt cost that selects the default, a local S3 server and an unknown file mode are not reported", () => {
  assert.deepEqual(idsOf({ flags: { "bcrypt-cost": "1" }, modeOf: () => null }), []);
  const local = idsOf({ flags: S3, environment: { AWS_ENDPOINT_URL: "http://[::1]:9000" } });
  assert.deepEqual(local, []);
});

test("secrets are found in the arguments in each of Go's flag syntaxes, and the remedy names their variables", () => {
  const args = ["-join-secret", "hush", "--discovery-user=u:hush", "--join=a,b", "--name", "a", "--join-secret=hush"];
  const secretArguments = secretFlagsIn(args);
  assert.deepEqual(secretArguments, ["join-secret", "discovery-user"]);
  assert.match(found({ secretArguments })[0]!.remedy, /ETCD_JOIN_SECRET and ETCD_DISCOVERY_USER/);
  assert.deepEqual(secretFlagsIn(["--discovery-user=u", "--join-secret="]), []);
});
