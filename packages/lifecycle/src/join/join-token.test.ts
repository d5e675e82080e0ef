import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { property } from "@quorate/platform/testing";
import {
  BadJoinToken,
  decodeJoinToken,
  encodeJoinToken,
  isGenuine,
  isJoinTokenText,
  type JoinToken,
  joinTokenIn,
} from "./join-token.ts";

const SECRET = randomBytes(32);
const INVITATION: JoinToken = {
  memberId: 0xdead_beef_0000_0001n,
  replaces: 0xfeedn,
  untilMs: Date.UTC(2100, 0, 1),
  authority: randomBytes(16),
  peers: ["10.0.0.1:2380", "[2001:db8::1]:2380"],
};

test("a join token decodes to its original fields, even if pasted with whitespace, line breaks and quotes", () => {
  const code = encodeJoinToken(INVITATION, SECRET);
  assert.match(code, /^q1-[\w-]+$/);
  const wrapped = ` "${code.slice(0, 40)}\r\n  ${code.slice(40)}"\n`;
  const typographic = `\u201c${code.slice(0, 9)}\u200b${code.slice(9)}\u201d.`;
  for (const text of [code, wrapped, typographic, `quorate serve --join ${code}`])
    assert.deepEqual(decodeJoinToken(text), INVITATION);
  assert.ok(isGenuine(code, SECRET));
});

test("a join token names at most three members, so that it stays short", () => {
  const peers = ["a:1", "b:2", "c:3", "d:4"];
  assert.deepEqual(decodeJoinToken(encodeJoinToken({ ...INVITATION, peers }, SECRET)).peers, peers.slice(0, 3));
});

test("any change, truncation or addition invalidates a join token", () => {
  const code = encodeJoinToken(INVITATION, SECRET);
  const bytes = Buffer.from(code.slice(3), "base64url");
  const codeOf = (changed: Buffer): string => `q1-${changed.toString("base64url")}`;
  for (let i = 0; i < bytes.length; i++) {
    const changed = Buffer.from(bytes);
    changed[i]! ^= 1;
    assert.equal(isGenuine(codeOf(changed), SECRET), false, `byte ${i}`);
    assert.equal(isGenuine(codeOf(bytes.subarray(0, i)), SECRET), false, `${i} bytes`);
  }
  assert.equal(isGenuine(codeOf(Buffer.concat([bytes, Buffer.from("x")])), SECRET), false);
  assert.equal(isGenuine(code, randomBytes(32)), false);
  for (const text of ["", code.replace("q1", "Q1"), `${code}=`, ` ${code}`])
    assert.equal(isGenuine(text, SECRET), false, text);
});

test("text that is not a complete join token is rejected with a helpful message", () => {
  const code = encodeJoinToken(INVITATION, SECRET);
  for (const text of ["", "7KQ2", "https://10.0.0.1"]) {
    assert.throws(() => decodeJoinToken(text), /begins with q1-; "quorate cluster invite" prints one/);
  }
  for (let length = 3; length < code.length - 1; length++) {
    try {
      // Truncated between two addresses, the token still decodes, and only the proof reveals the change.
      assert.equal(decodeJoinToken(code.slice(0, length)).peers.length, 1);
    } catch (error) {
      assert.ok(error instanceof BadJoinToken, `${length} characters: ${error}`);
    }
  }
});

property("any invitation is read as it was made, and a changed one is genuine only if it says the same", (round) => {
  for (const chance of round.cases(400)) {
    const secret = chance.bytes(32);
    const invitation: JoinToken = {
      memberId: chance.bytes(8).readBigUInt64BE(),
      replaces: chance.bytes(8).readBigUInt64BE(),
      untilMs: chance.below(2 ** 32) * 1000,
      authority: chance.bytes(16),
      peers: chance.list(1 + chance.below(3), () => `${chance.pick(["a", "[::1]", "q1-b.c"])}:${chance.below(65_536)}`),
    };
    const code = encodeJoinToken(invitation, secret);
    assert.deepEqual([decodeJoinToken(code), isGenuine(code, secret)], [invitation, true]);
    const pasted = `${chance.pick(["", "--join ", 'JOIN="'])}${code}${chance.pick(["", " --observer", '"\r\nA=b'])}`;
    assert.deepEqual([isJoinTokenText(pasted), joinTokenIn(pasted)], [true, code]);
    const changed = chance.oneIn(2)
      ? chance.mutatedText(code)
      : `q1-${chance.mutated(Buffer.from(code.slice(3), "base64url")).toString("base64url")}`;
    const read = round.attempt(() => decodeJoinToken(changed), BadJoinToken);
    if (isGenuine(changed, secret)) assert.deepEqual(read, invitation);
  }
});

test("a wrapped join token is read whole, also where one of its lines begins like a flag", () => {
  assert.equal(joinTokenIn("--join q1-AAAA\n  --xY3_b\n  CCCC\n  --observer\n"), "q1-AAAA--xY3_bCCCC");
});
