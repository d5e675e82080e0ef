import assert from "node:assert/strict";
import { test } from "node:test";
import { booleanOf, type FileSettings, integerOf, isNull, isOddNumber, settingsOf, textOf } from "./config-file.ts";
import { ConfigError } from "./settings.ts";
import { parseYaml } from "./yaml.ts";

const read = (text: string | Buffer): FileSettings => settingsOf(parseYaml(textOf(Buffer.from(text))));
const valuesIn = (text: string | Buffer): Record<string, string> => Object.fromEntries(read(text).settings);
const remarksOn = (text: string): string[] => read(text).warnings.map((each) => `${each.line}: ${each.text}`);

test("a file gives the same settings as in etcd 3.7.1", () => {
  const table: readonly [string, Record<string, string>][] = [
    ["pre-vote: off\n", { "pre-vote": "false" }],
    ["snapshot-count: 1_000\n", { "snapshot-count": "1000" }],
    ["snapshot-count: 0o20\n", { "snapshot-count": "16" }],
    ["quota-backend-bytes: 8e9\n", { "quota-backend-bytes": "8000000000" }],
    ["grpc-keepalive-min-time: 7e9\n", { "grpc-keepalive-min-time": "7000000000ns" }],
    ["name: 2024-01-02\n", { name: "2024-01-02" }],
    ["name: !!str 7\n", { name: "7" }],
    ["name:\npre-vote: ~\n", {}],
    ["NAME: a\nHeartbeat-Interval: 200\n", { name: "a", "heartbeat-interval": "200" }],
    ["name: a\nName: b\n", { name: "a" }],
    ["name: a\nname: b\n", { name: "b" }],
    ["name: a\nname:\n", {}],
    ["name: a\n---\nname: b\n", { name: "a" }],
    ["%YAML 1.1\n---\nname: a\n...\n", { name: "a" }],
    ["---\n---\nname: a\n", {}],
    ["name: a\rpre-vote: false\r", { name: "a", "pre-vote": "false" }],
    ["# one comment?\rname: a\r", { name: "a" }],
    ['{\n\t"name": "a",\n\t"log-outputs": ["x", "y"]\n}', { name: "a", "log-outputs": "x,y" }],
    ["name: &x a\ninitial-cluster-token: *x\n", { name: "a", "initial-cluster-token": "a" }],
    ["a: &a {name: q}\n<<: *a\n", { name: "q" }],
    ["<<: {name: a}\nname: b\n", { name: "b" }],
    ["name: b\n<<: {name: a}\n", { name: "a" }],
    ["<<: [{name: a}, {name: b, pre-vote: no}]\n", { name: "a", "pre-vote": "false" }],
    ['listen-client-urls: ""\ncors: ""\ninitial-cluster-state: ""\nlog-level: ""\nlog-outputs: []\n', {}],
    ["cipher-suites: [\n  a,\n  b\n]\n", { "cipher-suites": "a,b" }],
    ["cipher-suites: [\n\ta,\nb\n]\nname: c\n", { "cipher-suites": "a,b", name: "c" }],
    ["initial-cluster: a=http://a:1,\n  b=http://b:1\n", { "initial-cluster": "a=http://a:1, b=http://b:1" }],
    ["client-transport-security: {client-cert-auth: yes}\n", { "client-cert-auth": "true" }],
    ["", {}],
    ["# nothing\n", {}],
  ];
  for (const [text, values] of table) assert.deepEqual(valuesIn(text), values, JSON.stringify(text));
});

test("a value that etcd rejects is accepted if it is unambiguous", () => {
  const table: readonly [string, Record<string, string>][] = [
    ["name: 5\n", { name: "5" }],
    ["name: on\n", { name: "on" }],
    ["auto-compaction-retention: 1\n", { "auto-compaction-retention": "1" }],
    ['heartbeat-interval: "200"\n', { "heartbeat-interval": "200" }],
    ["log-outputs: stderr\n", { "log-outputs": "stderr" }],
    ["cors: [a, b]\n", { cors: "a,b" }],
  ];
  for (const [text, values] of table) assert.deepEqual(valuesIn(text), values, text);
});

test("an error names the line and the expected type, and reveals no secret", () => {
  const table: readonly [string | Buffer, string][] = [
    [Buffer.from("# für\nname: München\n", "latin1"), "line 2: this is no text in UTF-8: save the file as UTF-8"],
    [Buffer.from("name: a\n", "utf16le"), "line 1: this is no text in UTF-8: save the file as UTF-8"],
    ["name: a\n\x1a", "line 2: this is no text in UTF-8: save the file as UTF-8"],
    ["\nname: 0123\n", "line 2: name must be text: put quotes around what could be a number"],
    ["pre-vote: 1\n", 'line 1: pre-vote must be true or false, without quotes, not "1"'],
    ["snapshot-count: 1,000\n", 'line 1: snapshot-count must be a number (parse error), not "1,000"'],
    [
      "grpc-keepalive-min-time: 7s\n",
      'line 1: grpc-keepalive-min-time must be an integer of nanoseconds (7000000000), not "7s"',
    ],
    [
      "discovery-config: {client: {auth: {password: [secret]}}}\n",
      "line 1: discovery-config.client.auth.password must be a single value, not a list",
    ],
    ["client-transport-security: x\n", "line 1: client-transport-security must be a mapping (key: value)"],
    ["name: a\nlog-outputs: [a\npre-vote: no\n", "line 3: Flow sequence in block collection must be sufficiently"],
    ["- name\n", "line 1: the top level must be a mapping (key: value)"],
    ["name: a\nx: &x [*x]\n", "line 2: an anchor contains itself"],
    ["name: *x\n", 'line 1: there is no anchor "x"'],
    ["listen-client-urls: ftp://a:1\n", "unexpected error setting up listen-client-urls: URL scheme must be"],
  ];
  for (const [text, message] of table) {
    assert.throws(
      () => read(text),
      (error) => error instanceof ConfigError && error.message.startsWith(message),
      message,
    );
  }
  assert.throws(() => read("name:\u00a0a\npre-vote: no\n"), /line 1 has a blank from a web page/);
});

test("a likely mistake causes a warning with its line and the probably intended key", () => {
  const table: readonly [string, readonly string[]][] = [
    ["Name: a\n", ["1: Name is taken for name"]],
    ["\nnmae: a\n", ["2: unknown key nmae, which is ignored; name may be meant"]],
    ["lisen-client-url: a\n", ["1: unknown key lisen-client-url, which is ignored; listen-client-urls may be meant"]],
    ["ETCD_DATA_DIR: a\n", ["1: unknown key ETCD_DATA_DIR, which is ignored; data-dir may be meant"]],
    [
      "experimental-corrupt-check-time: 1\n",
      ["1: unknown key experimental-corrupt-check-time, which is ignored; corrupt-check-time may be meant"],
    ],
    [
      "socket-reuse-port: true\n",
      ["1: unknown key socket-reuse-port, which is ignored; socket-options.reuse-port may be meant"],
    ],
    ["colour: red\n", ["1: unknown key colour, which is ignored"]],
    ["name: a\nname: b\n", ["2: name is given again; the last one counts"]],
    ["name: a\n---\nname: b\n", ["2: a second document begins here; only the first is read"]],
    ["# nothing\n", ["1: it says nothing: everything has its default"]],
    [
      "\nca-file: a\n",
      ["2: ca-file asks for protection, so it applies as --trusted-ca-file, although etcd would ignore it"],
    ],
  ];
  for (const [text, warnings] of table) assert.deepEqual(remarksOn(text), warnings, text);
});

test("booleans follow YAML 1.1, in three capitalizations each", () => {
  for (const word of ["y", "Y", "yes", "Yes", "YES", "on", "On", "ON", "true", "True", "TRUE"]) {
    assert.equal(booleanOf(word), true, word);
  }
  for (const word of ["n", "N", "no", "No", "NO", "off", "Off", "OFF", "false", "False", "FALSE"]) {
    assert.equal(booleanOf(word), false, word);
  }
  for (const word of ["1", "0", "T", "tRue", "yES", ""]) assert.equal(booleanOf(word), null, word);
  for (const word of ["", "~", "null", "Null", "NULL"]) assert.ok(isNull(word), word);
  assert.ok(!isNull("nULL"));
});

test("integers follow Go's literals, and include floats without a fraction", () => {
  const table: readonly [string, bigint | null][] = [
    ["1_000", 1000n],
    ["1__0", 10n],
    ["0o20", 16n],
    ["020", 16n],
    ["0777_", 511n],
    ["08", 8n],
    ["0x_1F", 31n],
    ["0X1F", 31n],
    ["0b11", 3n],
    ["+0x10", 16n],
    ["-0b1", -1n],
    ["-0", 0n],
    ["1e3", 1000n],
    ["1.5e3", 1500n],
    ["1.", 1n],
    ["18446744073709551615", 2n ** 64n - 1n],
    ["1.5", null],
    [".5", null],
    ["1e21", null],
    ["1e400", null],
    [".inf", null],
    ["0x", null],
    ["0o9", null],
    ["0x1p4", null],
    ["_1", null],
    ["1,000", null],
    ["1:30", null],
    ["2001-01-01", null],
    ["", null],
  ];
  for (const [word, value] of table) assert.equal(integerOf(word), value, word);
});

test("a number in non-canonical notation may be meant as a string", () => {
  for (const word of ["0123", "1.10", "1e3", "0x10", "+5", "1234567890123456789"]) assert.ok(isOddNumber(word), word);
  for (const word of ["5", "-1", "1.5", "1_1", "a1", "1e400", "on"]) assert.ok(!isOddNumber(word), word);
});

const TEXT = "name: Zoë\n# 2\n";

test("a file decodes to the same text in every supported encoding and line ending", () => {
  const utf16 = Buffer.from(TEXT, "utf16le");
  const table: Readonly<Record<string, Buffer>> = {
    "UTF-8": Buffer.from(TEXT),
    "UTF-8 with a mark": Buffer.from(`\ufeff${TEXT}`),
    "UTF-16, little end first": Buffer.concat([Buffer.from([0xff, 0xfe]), utf16]),
    "UTF-16, big end first": Buffer.concat([Buffer.from([0xfe, 0xff]), Buffer.from(utf16).swap16()]),
    "line ends of Windows": Buffer.from(TEXT.replaceAll("\n", "\r\n")),
    "line ends of old Macs": Buffer.from(TEXT.replaceAll("\n", "\r")),
    "two files put together": Buffer.from(TEXT.replace("#", "\ufeff#")),
  };
  for (const [how, bytes] of Object.entries(table)) assert.equal(textOf(bytes), TEXT, how);
  assert.equal(textOf(Buffer.alloc(0)), "");
});

test("bytes that are invalid in the file's encoding become U+FFFD", () => {
  assert.equal(textOf(Buffer.from("Zoë", "latin1")), "Zo\ufffd");
  assert.equal(textOf(Buffer.from([0xff, 0xfe, 0x61, 0, 0x3d, 0xd8])), "a\ufffd");
  assert.equal(textOf(Buffer.from([0xff, 0xfe, 0x61, 0, 0x62])), "a\ufffd");
});
