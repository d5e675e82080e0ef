import assert from "node:assert/strict";
import { test } from "node:test";
import { settingsOfFields, withFieldNames } from "./embedded-options.ts";

test("option fields produce the same settings as the flags", () => {
  const fields = {
    name: "m1",
    listenClientUrls: ["http://127.0.0.1:1", "http://127.0.0.1:2"],
    quotaBackendBytes: -1,
    preVote: false,
    grpcKeepaliveMinTime: 1500.5,
    corruptCheckTime: "1h30m",
    watchProgressNotifyInterval: 1e21 / 1e12,
    walDir: undefined,
    cors: [],
  };
  assert.deepEqual(
    settingsOfFields(fields),
    new Map([
      ["name", "m1"],
      ["listen-client-urls", "http://127.0.0.1:1,http://127.0.0.1:2"],
      ["quota-backend-bytes", "-1"],
      ["pre-vote", "false"],
      ["grpc-keepalive-min-time", "1500500000ns"],
      ["corrupt-check-time", "1h30m"],
      ["watch-progress-notify-interval", "1000000000000000ns"],
      ["cors", ""],
    ]),
  );
});

test("an unknown field or one of the wrong type is rejected in one sentence", () => {
  for (const [fields, message] of [
    [{ port: 1 }, "there is no option port"],
    [{ "data-dir": "x" }, "there is no option data-dir; it is called dataDir"],
    [{ configFile: "x" }, "there is no option configFile"],
    [{ name: 1 }, "name has to be a string, and not 1"],
    [{ preVote: "yes" }, 'preVote has to be true or false, and not "yes"'],
    [{ heartbeatInterval: -1 }, "heartbeatInterval has to be a whole number from 0 on, and not -1"],
    [{ maxLearners: 0.5 }, "maxLearners has to be a whole number, and not 0.5"],
    [{ cors: "a" }, 'cors has to be a list of strings without commas, and not "a"'],
    [{ cors: ["a,b"] }, 'cors has to be a list of strings without commas, and not ["a,b"]'],
    [
      { corruptCheckTime: "soon" },
      'corruptCheckTime has to be a number of milliseconds or a text such as "1m30s", and not "soon"',
    ],
    [
      { listenPeerUrls: ["a:1"] },
      'listenPeerUrls cannot be ["a:1"]: URL scheme must be http, https, unix, or unixs: a:1',
    ],
    [{ discoveryPassword: 1234 }, "discoveryPassword has to be a string, and not (hidden)"],
  ] as const) {
    assert.throws(() => settingsOfFields(fields), { kind: "Config", message });
  }
});

test("messages about flags name the fields instead", () => {
  assert.equal(
    withFieldNames("port 1 (--listen-client-urls=http://h:1) needs --cert-file; not /a/--name or --nothing"),
    "port 1 (listenClientUrls: http://h:1) needs certFile; not /a/--name or --nothing",
  );
});
