import assert from "node:assert/strict";
import { test } from "node:test";
import { type LogConfig, logOf, logRotationOf } from "./logging.ts";
import { SettingValues } from "./settings.ts";

function logWith(flags: Readonly<Record<string, string>>): LogConfig {
  return logOf(new SettingValues(new Map(Object.entries(flags))));
}

test("a log level is case-insensitive and accepts zap's aliases", () => {
  const levels = { WARN: "warn", warning: "warn", Debug: "debug", DPANIC: "panic", "": "info" };
  for (const [text, level] of Object.entries(levels)) assert.equal(logWith({ "log-level": text }).level, level);
  assert.throws(() => logWith({ "log-level": "loud" }), { message: 'unrecognized level: "loud"' });
});

test("an output given twice is written to once, and none given means the default", () => {
  const outputs = (text: string): readonly string[] => logWith({ "log-outputs": text }).outputs;
  assert.deepEqual(outputs("stdout,a.log,stdout"), ["stdout", "a.log"]);
  assert.deepEqual(outputs("file:///var/log/etcd.log"), ["/var/log/etcd.log"]);
  assert.deepEqual(outputs(""), ["default"]);
});

test("settings that etcd rejects are rejected with its messages", () => {
  const refusals: [Readonly<Record<string, string>>, string][] = [
    [{ "log-format": "JSON" }, "unknown log format: JSON, supported values json, console"],
    [{ logger: "glog" }, 'unknown logger option "glog"'],
    [{ "log-outputs": "default,a.log" }, 'multi logoutput for "default" is not supported yet'],
    [
      { "log-outputs": "stderr,systemd/journal" },
      'running with systemd/journal but other \'--log-outputs\' values (["stderr" "systemd/journal"]) are configured with ' +
        "'default'; override 'default' value with something else",
    ],
  ];
  for (const [flags, message] of refusals) assert.throws(() => logWith(flags), { message });
});

const MEGABYTE = 1024 * 1024;

test("the settings are lumberjack's, with names in any case, and missing ones have their defaults", () => {
  assert.deepEqual(logRotationOf(["etcd.log"], "{}"), {
    maxBytes: 100 * MEGABYTE,
    maxAgeDays: 0,
    maxBackups: 0,
    isLocalTime: false,
    isCompressed: false,
  });
  const json = '{"MaxSize": 5, "maxage": 7, "maxbackups": 3, "LocalTime": true, "compress": true, "other": null}';
  assert.deepEqual(logRotationOf(["stderr", "etcd.log"], json), {
    maxBytes: 5 * MEGABYTE,
    maxAgeDays: 7,
    maxBackups: 3,
    isLocalTime: true,
    isCompressed: true,
  });
});

test("rotation requires exactly one file output, with etcd's message", () => {
  for (const outputs of [["default"], ["stdout"], ["a.log", "b.log"]]) {
    assert.throws(() => logRotationOf(outputs, "{}"), {
      message: "--log-outputs requires a single file path when --log-rotate-config-json is defined",
    });
  }
});

test("an invalid rotation setting is rejected by name", () => {
  const refusals: [string, RegExp][] = [
    ["", /^improperly formatted log rotation config: unexpected end of JSON input$/],
    ["x", /^improperly formatted log rotation config: unexpected token 'x'/],
    ["[]", /^invalid log rotation config: it must be an object$/],
    ['{"maxsize": "1"}', /^invalid log rotation config: maxsize must be a whole number, not "1"$/],
    ['{"maxage": 1.5}', /^invalid log rotation config: maxage must be a whole number, not 1.5$/],
    ['{"compress": 1}', /^invalid log rotation config: compress must be true or false, not 1$/],
    ['{"maxsize": -1}', /^invalid log rotation config: maxsize must not be negative$/],
  ];
  for (const [json, message] of refusals) assert.throws(() => logRotationOf(["etcd.log"], json), { message });
});
