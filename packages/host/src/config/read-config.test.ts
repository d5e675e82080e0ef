import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { start } from "../testing/start-settings.ts";
import { environmentName } from "./flags.ts";

const directory = mkdtempSync(join(tmpdir(), "quorate-test-"));
mkdirSync(join(directory, "member"));
after(() => rmSync(directory, { recursive: true }));
const WITH_DATA = `--data-dir=${directory}`;
const WITHOUT_DATA = `--data-dir=${directory}/new`;

test("a renamed flag means its successor, which wins", async () => {
  const successors = await start(`--corrupt-check-time=1s --snapshot-catchup-entries=7
    --peer-skip-client-san-verification --feature-gates=LeaseCheckpoint=true,CompactHashCheck=true`);
  const flags = `--experimental-corrupt-check-time 1s --experimental-snapshot-catchup-entries=7
    --experimental-peer-skip-client-san-verification --experimental-enable-lease-checkpoint
    --experimental-compact-hash-check-enabled`;
  assert.deepEqual(await start(flags), { config: successors.config, warnings: "" });
  assert.equal((await start(`--corrupt-check-time=2s ${flags}`)).config.corruptCheckMs, 2000);
});

test("a leftover variable or key of a renamed flag only warns, as in 1.1.0", async () => {
  const { config } = await start("");
  for (const [key, value] of [
    ["experimental-corrupt-check-time", "hourly"],
    ["experimental-compact-hash-check-time", "0"],
    ["experimental-enable-lease-checkpoint-persist", "true"],
    ["experimental-peer-skip-client-san-verification", "true"],
  ] as const) {
    for (const old of [await start("", { [environmentName(key)]: value }), await start("", {}, `${key}: ${value}`)]) {
      assert.deepEqual(old.config, config);
      assert.match(old.warnings, /unrecognized environment variable|unknown key/);
    }
  }
});

test("a dropped flag has no effect, whatever its value, and a warning says why", async () => {
  const { config } = await start("--name=a");
  for (const old of [
    await start("--enable-v2 --proxy off --debug=false --name a"),
    await start("--name=a", { ETCD_ENABLE_V2: "true", ETCD_PROXY: "http://proxy:3128", ETCD_DEBUG: "very" }),
    await start("", {}, "name: a\nenable-v2: true\nproxy: 'off'\ndebug: false\ndiscovery:"),
  ]) {
    assert.deepEqual(old.config, config);
    assert.match(old.warnings, /^.*--enable-v2 \(there is no v2 API.*\n.*--proxy .*\n.*--debug \(use --log-level\).*$/);
  }
  const { warnings } = await start("--logger=capnslog --discovery-fallback=proxy --v2-deprecation=not-yet");
  assert.equal(warnings.match(/has no effect/g)?.length, 3);
});

test("settings without which a first start would make a cluster of one are all named, and a member with data starts", async () => {
  const variables = { ETCD_PROXY: "on", ETCD_ADDRESS: "10.0.0.1/24" };
  const flag = "--discovery https://discovery.example/1";
  await assert.rejects(
    start(`${flag} ${WITHOUT_DATA}`, variables),
    /--proxy would start a member.*--observer; --discovery .*--initial-cluster.*; ETCD_ADDRESS .* set it to 10.0.0.1$/,
  );
  await assert.rejects(start("", {}, `proxy: on\ndata-dir: ${directory}/new`), /--proxy would start a member/);
  assert.equal((await start(`${flag} ${WITH_DATA}`, variables)).config.builtInCa, null);
  await start(`${flag} ${WITHOUT_DATA} --initial-cluster=default=http://localhost:2380`);
});

test("a prefix length in ETCD_ADDRESS stops a first start, unless the variable is a script's", async () => {
  for (const ETCD_ADDRESS of ["10.0.0.1/24\r", '"10.0.0.1/255.0.0.0"', "2001:db8::1/64", "10.0.0.1/8 # eth0"]) {
    await assert.rejects(start(WITHOUT_DATA, { ETCD_ADDRESS }), /set it to (10.0.0.1|2001:db8::1)$/);
    await start(`${WITHOUT_DATA} --address=10.0.0.2`, { ETCD_ADDRESS });
    await start(`${WITHOUT_DATA} --listen-peer-urls=http://localhost:1`, { ETCD_ADDRESS });
  }
  // Kubernetes sets the other two for a Service named etcd.
  const service = { ETCD_PORT: "tcp://10.0.0.9:2379", ETCD_SERVICE_HOST: "10.0.0.9" };
  for (const ETCD_ADDRESS of ["10.0.0.1:2379", "http://10.0.0.1:2379/1", "10.0.0.1/v3"]) {
    assert.equal((await start(WITHOUT_DATA, { ...service, ETCD_ADDRESS })).config.builtInCa, null);
  }
});

test("the peer port in ETCD_ADDRESS stops a first start, unless the member has other addresses", async () => {
  for (const ETCD_ADDRESS of ["10.0.0.1:2380\r", "a.example:2380", '"https://10.0.0.1:2380/"', "http://[::1]:2380"]) {
    await assert.rejects(start(WITHOUT_DATA, { ETCD_ADDRESS }), /no port .* set it to (10.0.0.1|a.example|\[::1\])$/);
    await start(WITH_DATA, { ETCD_ADDRESS });
    await start(`${WITHOUT_DATA} --address=10.0.0.2`, { ETCD_ADDRESS });
    await start(`${WITHOUT_DATA} --listen-peer-urls=http://localhost:1`, { ETCD_ADDRESS });
  }
});

test("a client's endpoint in ETCD_ADDRESS is ignored, and a warning says why", async () => {
  for (const ETCD_ADDRESS of ["etcd:2379", "etcd:23800", "etcd:12380", "a:2379,a:2380", "a:2380,a:2381"]) {
    assert.match((await start(WITHOUT_DATA, { ETCD_ADDRESS })).warnings, /ETCD_ADDRESS is ignored: .* port/);
  }
});

async function passwordIn(contents: string | Buffer): Promise<[password: string | undefined, warnings: string]> {
  const path = join(directory, "password");
  writeFileSync(path, contents);
  const { config, warnings } = await start("", { ETCD_ROOT_PASSWORD: "other", ETCD_ROOT_PASSWORD_FILE: `${path}\r` });
  return [config.rootPassword, warnings];
}

test("the root password's file wins over the variable, and must hold a password", async () => {
  assert.deepEqual(await passwordIn("a ö\n\n"), ["a ö", ""]);
  for (const empty of ["", "\n"]) await assert.rejects(passwordIn(empty), /ETCD_ROOT_PASSWORD_FILE is empty$/);
  for (const empty of ["\r", "\r\n", "\ufeff\r\n"]) {
    await assert.rejects(
      passwordIn(empty),
      /is empty, so set one: the file .* has a carriage return.* user passwd root$/,
    );
  }
  await assert.rejects(start("", { ETCD_ROOT_PASSWORD_FILE: join(directory, "none") }), /cannot be read: ENOENT$/);
  await assert.rejects(start("", { ETCD_ROOT_PASSWORD: "\r" }), /is empty/);
  assert.equal((await start("", { ETCD_ROOT_PASSWORD: "" })).config.rootPassword, undefined);
});

test("what Windows adds to the root password is removed, and other oddities are kept, each with a warning", async () => {
  for (const contents of ["a ö\r\n", "a ö\r", "\ufeffa ö\n\r\n", Buffer.from("\ufeffa ö\r\n", "utf16le")]) {
    assert.match((await passwordIn(contents)).join("|"), /^a ö\|.*is not part of the password.*$/);
  }
  assert.equal((await start("", { ETCD_ROOT_PASSWORD: "a\r" })).config.rootPassword, "a");
  for (const kept of [" a b ", "a\nb", "a\ufffd"]) {
    const [password, warnings] = await passwordIn(`${kept}\n`);
    assert.equal(password, kept);
    assert.match(warnings, /is used verbatim/);
  }
});
