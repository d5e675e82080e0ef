import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeAccess, planAccess } from "@quorate/changes/access";
import { applyStep, listAccess, newAuthStore, randomAuthStore } from "@quorate/changes/testing/access";
import { KeyFileError } from "@quorate/key-files/key-file";
import { property } from "@quorate/platform/testing";
import { parseAccessFile, readAccessFile } from "./file-reader.ts";
import { describeRole, HEADER, TRAILER, writeAccessFile } from "./file-writer.ts";

const SAMPLE = `roles:
  pay: { write: [pay/], limits: { storage: 500MB, requests: 2000/s, watches: 10000, leases: 5000 } }
  ci:
    read:
      - pay/
      - { key: version }
      - { from: a, to: k }
    write-only: [{ from: z }]
  oncall: { observe: true }
users:
  root: [root]
  ann: [oncall, ci]
`;

function describe(role: string): string[] {
  return describeRole(parseAccessFile(`roles:\n  r: ${role}`).roles.get("r")!);
}

test("a file has prefixes, keys, ranges, limits and users", () => {
  const { roles, users } = parseAccessFile(SAMPLE);
  assert.deepEqual(roles.get("pay"), {
    grants: [{ from: "pay/", to: "pay0", mayRead: true, mayWrite: true }],
    mayObserve: false,
    limits: { storage: 500_000_000, requests: 2000, watches: 10_000, leases: 5000 },
  });
  assert.deepEqual(describeRole(roles.get("ci")!), [
    "read { from: a, to: k }",
    "read pay/",
    "read { key: version }",
    "write-only { from: z }",
  ]);
  assert.equal(roles.get("oncall")!.mayObserve, true);
  assert.deepEqual(Object.fromEntries(users), { root: ["root"], ann: ["oncall", "ci"] });
});

test("what YAML would take for a boolean or a number is the text that it looks like", () => {
  const { roles, users } = parseAccessFile(
    "roles:\n  no: { read: [007, 1e3, off] }\n  1.10:\nusers:\n  007: [no, 1.10]",
  );
  assert.deepEqual(describeRole(roles.get("no")!), ['read "007"', 'read "1e3"', 'read "off"']);
  assert.deepEqual(users.get("007"), ["no", "1.10"]);
});

test("only an empty prefix in quotes means all keys", () => {
  assert.deepEqual(describe('{ read: [""] }'), ['read ""']);
  for (const nothing of ["", "~", "[]"]) assert.deepEqual(describe(`\n    read: ${nothing}`), []);
});

test("sizes count in powers of 1000, or of 1024 with an i", () => {
  const sizes = { "2GiB": 2 ** 31, "2Gi": 2 ** 31, "1.5 GB": 1.5e9, "500mb": 5e8, "1.1kB": 1100, "64": 64, "0": 0 };
  for (const [text, bytes] of Object.entries(sizes)) {
    assert.equal(
      parseAccessFile(`roles: { r: { limits: { storage: ${text} } } }`).roles.get("r")!.limits.storage,
      bytes,
    );
  }
});

test("roles can share limits through an anchor", () => {
  const { roles } = parseAccessFile(
    "roles:\n  a: { limits: &team { leases: 5 } }\n  b: { limits: { <<: *team, watches: 7 } }",
  );
  assert.deepEqual(roles.get("b")!.limits, { leases: 5, watches: 7 });
});

test("a file from Windows reads the same", async () => {
  const bytes = Buffer.from(`\ufeff${SAMPLE.replaceAll("\n", "\r\n")}`, "utf16le");
  assert.deepEqual(await readAccessFile(ReadableStream.from([bytes])), parseAccessFile(SAMPLE));
});

const REFUSALS: readonly (readonly [text: string, line: number | null, message: RegExp])[] = [
  ["# nothing\n", null, /is empty/],
  ["404: Not Found", 1, /"404" is not a field/],
  [`${HEADER}\nroles: {}\n`, 3, /cut off/],
  ["roles: {}\n---\nusers: {}", 2, /second YAML document/],
  ["roles: {}\nroles: {}", 2, /duplicate of the one in line 1/],
  ["users:\n  ann: []\n  'ann': []", 3, /duplicate of the one in line 2/],
  ["roles:\n  r:\n    wirte: [a/]", 3, /did you mean write\?/],
  ["roles:\n  r:\n    storage: 5MB", 3, /the fields here are read, write, write-only, observe, limits/],
  ["roles:\n  r:\n    limits: { Watches: 1 }", 3, /did you mean watches\?/],
  ["roles:\n  r:\n    read: a/, b/", 3, /takes a list/],
  ["roles:\n  r:\n    read: [a/ b/]", 3, /lacks a comma/],
  ["roles:\n  r:\n    read: [a/*]", 3, /no pattern/],
  ["roles:\n  r:\n    read:\n      -\n      - a/", 3, /is missing/],
  ["roles:\n  r:\n    read:\n      - from:", 4, /is missing/],
  ["roles:\n  r:\n    read: [{ from: b, to: a }]", 3, /range is empty/],
  ['roles:\n  r:\n    read: [{ from: b, to: "\\0" }]', 3, /range is empty/],
  ["roles:\n  r:\n    read: [{ to: a }]", 3, /a range has/],
  ["roles:\n  r:\n    read: [{ key: 'quorate:observe' }]", 3, /reserved/],
  ["roles:\n  r:\n    observe: no", 3, /true or false/],
  ["roles:\n  r:\n    limits: { requests: 100/m }", 3, /a rate such as/],
  ["roles:\n  r:\n    limits: { storage: 9000000TB }", 3, /a size such as/],
  ["roles:\n  r:\n    limits: { storage: 1.5 }", 3, /a size such as/],
  ["roles:\n  r:\n    limits: { leases: 010 }", 3, /a whole number/],
  ["roles:\n  r:\n    limits: { leases: -1 }", 3, /leave it out for no limit/],
  ["roles:\n  r:\n    limits: { leases: 5,000 }", 3, /is expected/],
  ["roles:\n  root: {}", 2, /built in/],
  ["roles:\n  quorate:suspended: {}", 2, /built in/],
  ["roles:\n  quorate:temporary-1: {}", 2, /built in/],
  ["users:\n  ann: ['quorate:suspended']", 2, /only `quorate access` itself/],
  ["roles:\n  oncall:\nusers:\n  ann: [oncal]", 4, /defines no role oncal; did you mean oncall\?/],
  ["users:\n  ann:\n    password: hunter2", 3, /^an access file holds no password: [^2]*$/],
];

test("a slip is refused with its line", () => {
  for (const [text, line, message] of REFUSALS) assert.throws(() => parseAccessFile(text), { line, message }, text);
});

test("no prefix or range becomes a setting", () => {
  const wanted = parseAccessFile(`roles:
    r: { read: ["quorate:", "quorate:observe", { from: "quorate:observe", to: "quorate:observe\\0" }, !!binary cXVvcmF0ZTpvYnNlcnZl] }`);
  const store = newAuthStore();
  for (const step of planAccess(wanted, listAccess(store), { prunes: false, callers: [] }).steps)
    applyStep(store, step);
  assert.equal(decodeAccess(listAccess(store)).roles.get("r")!.mayObserve, false);
});

const TYPED_TEXTS = ["no", "~", "null", "007", "1e3", "<<", "__proto__", "password", "roles"];
const SYNTAX = ["-", "- a", "? a", "a: b", "a #b", "a/*", "&a", "!a", "a,b", "[", "}", "'", '"', "\\", "---"];
const UNPRINTABLE = [" a", "a ", "a\nb", "\r", "\t", "\0", "\x1b[2J"];
const RESERVED = ["quorate:", "quorate:observe", "quorate:limit:storage=1", HEADER, `\n${HEADER}\n`, TRAILER];
const ODD_TEXTS = ["a", "app/", "x".repeat(1024), ...TYPED_TEXTS, ...SYNTAX, ...UNPRINTABLE, ...RESERVED];
const ODD_NAMES = [...ODD_TEXTS, "é", "e\u0301", "\u{1f600}", "\u00a0", "\u0085", "\u2028", "\ufeffa"];
const ODD_KEYS = [...ODD_TEXTS, "\xff", "a\xff\xff", "\xc3\xa9", "\xc3", "\xef\xbb\xbf"];

property("an export of any store is an empty plan for it, and gives another store the same meaning", (round) => {
  for (const random of round.cases(150)) {
    const names = (): string[] => random.list(3, () => random.pick(ODD_NAMES));
    const vocabulary = { roles: names(), users: names(), keys: random.list(4, () => random.pick(ODD_KEYS)) };
    const stored = listAccess(randomAuthStore(random, vocabulary));
    const text = writeAccessFile(decodeAccess(stored));
    const wanted = parseAccessFile(text);
    assert.deepEqual(planAccess(wanted, stored, { prunes: true, callers: ["root"] }).steps, []);

    const other = newAuthStore();
    for (const step of planAccess(wanted, listAccess(other), { prunes: true, callers: [] }).steps)
      applyStep(other, step);
    assert.equal(writeAccessFile(decodeAccess(listAccess(other))), text);
  }
});

property("a damaged file is refused, or else means what its own export does", (round) => {
  const words = [
    "read",
    "limits",
    "key",
    "from",
    "root",
    "<<",
    "*a",
    "&a",
    "!!binary",
    '""',
    "~",
    "[",
    "{",
    "\n  ",
    ": ",
  ];
  for (const random of round.cases(500)) {
    const text = random.mutatedText(SAMPLE, words);
    const access = round.attempt(() => parseAccessFile(text), KeyFileError);
    if (access !== undefined) assert.deepEqual(parseAccessFile(writeAccessFile(access)), access);
  }
});
