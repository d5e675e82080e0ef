/**
 * Property test: any input in a file, flag or environment variable yields either a configuration or one of Quorate's
 * own errors.
 */

import assert from "node:assert/strict";
import { type FuzzRandom, property, sweep } from "@quorate/platform/testing";
import { type Config, configOf } from "./config.ts";
import { settingsOf, textOf } from "./config-file.ts";
import { environmentName, FLAGS, type Flag, type FlagKind } from "./flags.ts";
import { parseArguments, parseEnvironment } from "./read-config.ts";
import { ConfigError, HelpRequested, UsageError } from "./settings.ts";
import { parseYaml } from "./yaml.ts";

const FILE = `# A member.
name: &name 'm1'
data-dir: "/var/lib/m\\x31"
heartbeat-interval: 0x64
listen-client-urls: http://localhost:2379,unix://a
cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"]
initial-cluster: >-
  m1=http://localhost:2380
initial-cluster-token: *name
client-transport-security: &tls
  auto-tls: no
peer-transport-security:
  <<: *tls
log-outputs:
  - stderr
grpc-keepalive-timeout: !!int 20000000000
`;
const YAML_WORDS: readonly string[] = [
  ...["- ", "? ", ": ", "\n  ", "---\n", "|\n", "[a: b]", "{a}", "{: a}", "~", "<<: ", "*tls", "&tls ", "%YAML 1.1\n"],
  ...["!!set ", "!!omap ", "!!binary ", "!!int "],
];
const VALUES: Readonly<Record<FlagKind, readonly string[]>> = {
  string: ["a", "m1=http://a:2380,m2=http://b:2380", "jwt,sign-method=HS256,priv-key=k,ttl=1m", '{"maxsize":1}', "1h"],
  boolean: ["true", "0"],
  integer: ["1", "-5", "0x10", "1_000"],
  unsigned: ["0", "4294967296"],
  duration: ["1h2m3.5s", "0", "-1ms"],
  urls: ["https://[::1]:2379,unix://a", "http://0.0.0.0:0"],
  list: ["a,b", "*"],
};

function someSettings(chance: FuzzRandom): [Flag, string][] {
  return chance.list(1 + chance.below(3), () => {
    const flag = chance.pick(FLAGS);
    const value = chance.pick([flag.default, ...VALUES[flag.kind]]);
    return [flag, chance.oneIn(2) ? chance.mutatedText(value) : value];
  });
}

/** Fails if any number in it, at any depth, is NaN. */
function assertNumbers(config: Config | undefined): void {
  JSON.stringify(config, (key, value) => {
    assert.ok(!Number.isNaN(value), `${key} is NaN`);
    return typeof value === "bigint" ? null : value;
  });
}

property("a damaged configuration file is refused or read", (round) => {
  const read = (bytes: Buffer): Config => configOf(settingsOf(parseYaml(textOf(bytes))).settings, true);
  assert.equal(read(Buffer.from(FILE)).dataDirectory, "/var/lib/m1");
  for (const chance of round.cases(sweep({ quick: 50, thorough: 150 }))) {
    const bytes = chance.oneIn(4)
      ? chance.mutated(Buffer.from(FILE))
      : Buffer.from(chance.mutatedText(FILE, YAML_WORDS));
    assertNumbers(round.attempt(() => read(bytes), ConfigError));
  }
});

property("any value of any flag is refused or read, on the command line, in a variable and in a file", (round) => {
  for (const chance of round.cases(sweep({ quick: 50, thorough: 200 }))) {
    const given = someSettings(chance);
    const args = given.map(([{ name }, value]) => `--${name}=${value}`);
    if (chance.oneIn(5)) args.push(chance.mutatedText(args[0]!));
    const variables = Object.fromEntries(given.map(([{ name }, value]) => [environmentName(name), value]));
    const file = given.map(([{ name }, value]) => `${name}: ${value}\n`).join("");
    for (const read of [
      () => configOf(parseArguments(args), false),
      () => configOf(parseEnvironment(variables, new Map()).settings, false),
      () => configOf(settingsOf(parseYaml(file)).settings, true),
    ]) {
      try {
        assertNumbers(round.attempt(read, ConfigError, UsageError, HelpRequested));
      } catch (cause) {
        throw new Error(JSON.stringify(args), { cause });
      }
    }
  }
});
