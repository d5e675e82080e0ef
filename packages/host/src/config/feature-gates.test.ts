import assert from "node:assert/strict";
import { test } from "node:test";
import { type Config, configOf } from "./config.ts";
import { parseArguments } from "./read-config.ts";
import { ConfigError, UsageError } from "./settings.ts";

function configWith(gates: string) {
  return configOf(parseArguments([`--feature-gates=${gates}`]), false);
}

test("feature gates have etcd's defaults, and change the corresponding settings", () => {
  const plain = configOf(new Map(), false);
  assert.deepEqual([plain.leaseCheckpointMs, plain.fastLeaseKeepAlive], [null, true]);
  const set = configWith(" LeaseCheckpoint = T ,,FastLeaseKeepAlive=0,LeaseCheckpointPersist=True");
  assert.deepEqual([set.leaseCheckpointMs, set.fastLeaseKeepAlive], [300_000, false]);
  const last = configWith("LeaseCheckpoint=true,LeaseCheckpoint=false");
  assert.equal(last.leaseCheckpointMs, null);
  assert.equal(configWith("AllBeta=false").fastLeaseKeepAlive, false);
  assert.equal(configWith("AllBeta=false,FastLeaseKeepAlive=true").fastLeaseKeepAlive, true);
});

test("malformed gates are a usage error with Go's message", () => {
  const table: [string, string][] = [
    ["Foo=true", "unrecognized feature gate: Foo"],
    ["Foo", "missing bool value for Foo"],
    ["=true", "unrecognized feature gate: "],
    [
      "LeaseCheckpoint=maybe",
      'invalid value of LeaseCheckpoint=maybe, err: strconv.ParseBool: parsing "maybe": invalid syntax',
    ],
    ["LeaseCheckpoint=", 'invalid value of LeaseCheckpoint=, err: strconv.ParseBool: parsing "": invalid syntax'],
  ];
  for (const [gates, problem] of table) {
    const message = `invalid value ${JSON.stringify(gates)} for flag -feature-gates: ${problem}`;
    assert.throws(() => configWith(gates), new UsageError(message));
    assert.throws(() => configOf(new Map([["feature-gates", gates]]), true), new ConfigError(problem));
  }
});

test("incompatible gates are rejected", () => {
  assert.throws(
    () => configWith("LeaseCheckpointPersist=true"),
    new ConfigError("enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint"),
  );
});

test("AllAlpha enables all alpha features, except those that are set explicitly", () => {
  const features = ({ leaseCheckpointMs, stopsServingOnDefrag, prioritisesRevocations }: Config) => [
    leaseCheckpointMs !== null,
    stopsServingOnDefrag,
    prioritisesRevocations,
  ];
  assert.deepEqual(features(configWith("")), [false, false, false]);
  assert.deepEqual(features(configWith("AllAlpha=true")), [true, true, true]);
  assert.deepEqual(features(configWith("AllAlpha=true,StopGRPCServiceOnDefrag=false")), [true, false, true]);
});

test("a member dials peers from its first advertised non-loopback address", () => {
  const urls = (...all: string[]) => `--initial-advertise-peer-urls=${all.join(",")}`;
  const addressWith = (...args: string[]) => configOf(parseArguments(args), false).peerLocalAddress;
  const isOn = "--feature-gates=SetMemberLocalAddr=true";
  assert.equal(addressWith(urls("http://10.0.0.7:1")), null);
  assert.equal(addressWith(isOn, urls("http://127.0.0.1:1", "http://a:1", "http://10.0.0.7:1")), "10.0.0.7");
  assert.equal(addressWith(isOn, urls("http://[::1]:1", "http://[::]:1", "http://[fd00::7]:1")), "fd00::7");
  assert.equal(addressWith(isOn, urls("http://0.0.0.0:1", "http://localhost:1")), null);
});
