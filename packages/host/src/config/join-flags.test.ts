import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeJoinToken, encodeJoinToken } from "@quorate/lifecycle/join/join-token";
import { configOf } from "./config.ts";
import { parseArguments } from "./read-config.ts";
import { redactedArguments } from "./secret-redaction.ts";

const SECRET = "--join-secret=0123456789abcdef";
const configFrom = (...args: string[]) => configOf(parseArguments(args), false, () => "10.0.0.9");
const codeFor = (peer: string): string =>
  encodeJoinToken(
    { memberId: 1n, replaces: 0n, untilMs: 0, authority: Buffer.alloc(16), peers: [peer] },
    Buffer.alloc(1),
  );

test("a loopback --address advertises plaintext, and serves client files on each plaintext port too", () => {
  const listened = (...flags: string[]): string[] =>
    configFrom("--address=127.0.0.1", ...flags).listenClientUrls.map(({ text }) => text);
  assert.deepEqual(configFrom("--address=127.0.0.1").advertiseClientUrls, ["http://127.0.0.1:2379"]);
  assert.deepEqual(listened(), ["http://127.0.0.1:2379", "https://127.0.0.1:2379"]);
  assert.deepEqual(listened("--listen-client-urls=http://127.0.0.1:1"), ["http://127.0.0.1:1", "https://127.0.0.1:1"]);
  assert.deepEqual(listened("--auto-tls"), ["http://127.0.0.1:2379"]);

  const url = "https://127.0.0.1:2379";
  const local = configFrom("--name=a", "--address=127.0.0.1", `--listen-client-urls=${url}`);
  assert.deepEqual(local.tls, configFrom("--name=a", "--address=10.0.0.1").tls);
});

test("a DNS name in --address is advertised, and the member listens on all addresses", () => {
  const config = configFrom(
    "--address=DB-1.db.shop.svc.",
    "--join=db.shop.svc",
    SECRET,
    "--certificate-names=store, 10.9.0.1",
  );
  assert.equal(config.name, "db-1");
  assert.deepEqual(config.advertisePeerUrls, ["https://db-1.db.shop.svc:2380"]);
  assert.deepEqual(
    [...config.listenPeerUrls, ...config.listenClientUrls].map(({ text }) => text),
    ["https://0.0.0.0:2380", "https://0.0.0.0:2379"],
  );
  assert.deepEqual(config.builtInCa!.names, ["db.shop.svc", "store", "10.9.0.1"]);
  assert.deepEqual(config.builtInCa!.autoBootstrap!.pod, { set: "db", ordinal: 1 });
});

test("members with --address keep a day of history, unless an auto-compaction flag is set", () => {
  const day = { mode: "recent", retentionMs: 86_400_000 };
  for (const [args, kept] of [
    [["--address=db"], day],
    [["--address=db", "--join=db", SECRET], day],
    [["--address=db", "--auto-compaction-retention=0"], null],
    [["--address=db", "--auto-compaction-mode=revision"], null],
    [["--address=db", "--auto-compaction-retention=24"], { ...day, mode: "periodic" }],
    [[], null],
  ] as const) {
    assert.deepEqual(configFrom(...args).autoCompaction, kept, args.join(" "));
  }
});

test("names, addresses and ports are parsed in their usual forms, and a secret loses its trailing newline", () => {
  const {
    seeds: places,
    secret,
    pod,
  } = configFrom("--join=q1-members, b.:12380,\r\n::1,[::2]:7,", `${SECRET}\r\n`).builtInCa!.autoBootstrap!;
  assert.deepEqual(
    places.map(({ host, port }) => `${host} ${port}`),
    ["q1-members 2380", "b. 12380", "::1 2380", "::2 7"],
  );
  assert.deepEqual([secret, pod], ["0123456789abcdef", null]);
});

test("a join token is recognized even with --join-secret, and can hold a long host name", () => {
  const peer = `${"a.".repeat(100)}b:2380`;
  assert.deepEqual(decodeJoinToken(codeFor(peer)).peers, [peer]);
  assert.equal(configFrom(`--join=${codeFor("a:1")}`, SECRET).builtInCa!.joinToken, codeFor("a:1"));
});

test("invalid join flags are rejected in one sentence", () => {
  const refusals: [string[], RegExp][] = [
    [["--join=db"], /takes a join token, .* or names together with --join-secret/],
    [["--join=db", "--join-secret=short"], /at least 16 characters/],
    [["--address=10.0.0.1", SECRET], /--join-secret needs --join/],
    [["--follow-stateful-set"], /--follow-stateful-set needs --join/],
    [["--keep-quorum"], /--keep-quorum needs a member with the name of its pod/],
    [["--join=db", SECRET, "--join-count=0"], /at least 1/],
    [["--join=https://db:2380", SECRET], /"https:\/\/db:2380" is none/],
    [["--join=,", SECRET], /--join has no value/],
    [["--join=db", SECRET, "--follow-stateful-set"], /with the name of its pod/],
    [["--address=10.0.0"], /not an IP address or a DNS name/],
    [["--address=db:2380"], /without a port/],
    [["--address=db", "--certificate-names=a:1"], /without ports/],
    [["--certificate-names=a"], /for the certificates that --address makes/],
  ];
  for (const [args, text] of refusals) assert.throws(() => configFrom(...args), text, args.join(" "));
});

test("host names are shown, while secrets and join tokens are redacted", () => {
  const shown = redactedArguments(["--join=db", SECRET, "--join", codeFor("a:1")]).join(" ");
  assert.match(shown, /^--join=db --join-secret=(\S+) --join \1$/);
});

test("with --address the loopback port needs a certificate, unless a flag opens it or no client needs one", () => {
  const urlsWith = (...flags: string[]): string[] =>
    configFrom("--address=10.0.0.5", ...flags).listenClientUrls.map(({ text }) => text);
  const closed = ["https://10.0.0.5:2379", "https://127.0.0.1:2379"];
  const open = ["http://127.0.0.1:2379", "https://10.0.0.5:2379"];
  const ownPair = ["--cert-file=/c.pem", "--key-file=/c.key"];

  assert.deepEqual(urlsWith(), closed);
  assert.deepEqual(urlsWith(...ownPair, "--trusted-ca-file=/ca.pem"), closed);
  assert.deepEqual(urlsWith("--open-loopback-port"), open);
  assert.deepEqual(urlsWith("--open-loopback-port", "--listen-client-urls=https://10.0.0.5:2379"), open);
  assert.deepEqual(urlsWith(...ownPair), open);
});
