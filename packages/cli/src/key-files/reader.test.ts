import assert from "node:assert/strict";
import { test } from "node:test";
import { TRAILER } from "@quorate/key-files/key-file";
import { read, write } from "./testing/files.ts";

const ETCDCTL = '{"header":{"cluster_id":14841639068965178418,"member_id":1,"revision":2}';
const EXPORT = write("yaml", [[Buffer.from("a"), Buffer.from("1")]]);
const ALIAS_BOMB = Array.from({ length: 30 }, (_, n) => `a${n + 1}: &a${n + 1} [*a${n}, *a${n}]`).join(", ");

const READ: [claim: string, file: string, entries: string[]][] = [
  ["an empty file has no entries", "", []],
  ["comments are no entries", "# a\n\n---\n", []],
  [
    "YAML values stay as typed",
    "a: 007\nb: 1.10 # c\nc: !!bool no\nd: null\ne:",
    ["a=007", "b=1.10", "c=no", "d=null", "e="],
  ],
  [
    "JSON numbers stay as typed",
    '{"count":1.10,"b":{"c":12345678901234567890}}',
    ["count=1.10", "b/c=12345678901234567890"],
  ],
  ["nested names are joined", "%YAML 1.2\n---\na:\n# c\n  b: {c: 1}\n  d: {}\n...\n", ["a/b/c=1", "a/d={}"]],
  ["a document may be indented", "  a: 1\n  b: 2", ["a=1", "b=2"]],
  ["a document may be in braces", "{\na: 1,\nb: 2\n}", ["a=1", "b=2"]],
  [
    "a list is one JSON value",
    'a:\n- 1.10\n- 007\n- "2"\n- b:\nc: [d: 1]',
    ['a=[1.10,"007","2",{"b":null}]', 'c=[{"d":1}]'],
  ],
  ["own names override merged ones", "a: &a {x: 1, y: 2}\nb:\n  <<: *a\n  x: 3", ["a/x=1", "a/y=2", "b/x=3", "b/y=2"]],
  ["a key that repeats is visited twice", "a: 1\na: 2", ["a=1", "a=2"]],
  ["an export may have additions around it", `# c\n${EXPORT}b: 2\n`, ["a=1", "b=2"]],
  [".env follows dotenv", 'export A = $B # c\n__proto__="x\\ny\n#z"\nC= # c', ["A=$B", "__proto__=x\ny\n#z", "C="]],
  ["Consul's values are decoded", '[{"key":"a/b","flags":0,"value":"eA=="}]', ["a/b=x"]],
  ["etcdctl's empty result has no entries", `${ETCDCTL}}`, []],
  ["an ordinary header is not etcdctl's", '{"header":{"a":1},"count":2}', ["header/a=1", "count=2"]],
];

for (const [claim, file, expected] of READ) {
  test(claim, async () => {
    const { pairs } = await read(file);
    assert.deepEqual(
      pairs.map((pair) => pair.join("=")),
      expected,
    );
  });
}

const REFUSED: [what: string, file: string | Buffer, line: number | null, message: RegExp][] = [
  ["Latin-1", Buffer.from("a: 1\r\nb: é\r\n", "latin1"), 2, /UTF-8/],
  ["UTF-16 without a byte order mark", Buffer.from("a: é\n", "utf16le"), 1, /byte order mark/],
  ["big-endian UTF-16 without a mark", Buffer.from("a: 1\n", "utf16le").swap16(), 1, /byte order mark/],
  ["half of a surrogate pair", Buffer.from("\ufeffa: 1\nb: \ud83d\n", "utf16le"), 2, /UTF-16/],
  ["a last character that is cut", Buffer.from("a: 1\nb: é").subarray(0, -1), 2, /UTF-8/],
  ["a duplicate top-level mapping", "a:\n  b: 1\na:\n  c: 2", 3, /duplicate.*line 1/],
  ["a duplicate nested mapping", '{"a":{"b":{"c":1},\n"b":{"d":1}}}', 2, /duplicate/],
  ["a second document", "a: 1\n---\nb: 2", 3, /second/],
  ["an unknown tag", "a: 1\nb: !secret", 2, /tag/],
  ["an unknown alias", "a: *secret", 1, /anchor/],
  ["an anchor without a value", "a: &secret", 1, /quotes/],
  ["a value that YAML takes for a comment", "a: # c\nb: #secret", 2, /quotes/],
  ["a circular alias", "a: &a [*a]", 1, /anchor/],
  ["an alias bomb", `a: {a0: &a0 x, ${ALIAS_BOMB}}`, 1, /expand/],
  ["a template", "a: {{ secret }}", 1, /quotes/],
  ["a line without a colon", "a: 1\nsecret\nb: 2", 2, /name: value/],
  ["an unclosed YAML quote", 'a: "secret\nb: 2', 1, /quote/],
  ["a tab as indentation", "a:\n\tb: secret", 2, /tabs/],
  ["invalid base64", "a: !!binary secret!!", 1, /base64/],
  ["half a surrogate pair", 'a: "\\ud800"', 1, /surrogate/],
  ["deep nesting", `{"a":${"[".repeat(100)}`, 1, /deeper/],
  ["a long path", `{"${"a".repeat(2000)}":{"b":1}}`, 1, /path/],
  ["a trailing comma", '{"a":1,\n}', 2, /name/],
  ["a second JSON object", '{"a":1}\n{"b":1}', 2, /end of the file/],
  ["a line that dotenv skips", "A=1\nsecret", 2, /NAME=value/],
  ["a value that dotenv shortens", "A=secret#1", 1, /quotes/],
  ["an unclosed .env quote", 'A="secret\nB="x"', 1, /not closed/],
  ["a trailer without a header", `a: 1\n${TRAILER}`, 2, /header/],
  ["an export of a second prefix", EXPORT + write("yaml", [], Buffer.from("b/")), 4, /another prefix/],
  ["a list that is not Consul's", '[{"key":"a","value":"true"}]', 1, /consul/],
  ["a key with Consul's flags", '[{"key":"a","flags":1,"value":""}]', 1, /flags/],
  ["etcdctl's --limit", `${ETCDCTL},"kvs":[{"key":"YQ==","value":"YQ=="}],"more":true,"count":2}`, null, /--limit/],
  ["etcdctl's --keys-only", `${ETCDCTL},"kvs":[{"key":"YQ=="}],"count":1}`, null, /--keys-only/],
  ["etcdctl's --count-only", `${ETCDCTL},"count":1}`, null, /--count-only/],
  ["etcdctl's --hex", '{"header":{"cluster_id":"cdf8","member_id":"8e9e"}}', 1, /--hex/],
];

for (const [what, file, line, message] of REFUSED) {
  test(`${what} is refused, without quoting a value`, async () => {
    const reading = read(file);
    await assert.rejects(reading, { name: "KeyFileError", line, message });
    await assert.rejects(reading, (error: Error) => !error.message.includes("secret"));
  });
}

test("etcdctl's keys are absolute, and a 64-bit lease is noticed", async () => {
  const { entries } = await read(
    `${ETCDCTL},"kvs":[\n{"key":"/w==","value":"AA==","lease":7587869753155034123}],"count":1}`,
  );
  assert.deepEqual(entries, [{ key: Buffer.of(255), value: Buffer.of(0), line: 2, isAbsolute: true, isLeased: true }]);
});
