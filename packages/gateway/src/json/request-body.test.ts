import assert from "node:assert/strict";
import { test } from "node:test";
import { property } from "@quorate/platform/testing";
import { MessageSplitter } from "./request-body.ts";

function split(...pieces: string[]): string[] {
  const splitter = new MessageSplitter(1000);
  const found: string[] = [];
  for (const piece of pieces) {
    splitter.add(Buffer.from(piece));
    for (let message = splitter.next(); message !== null; message = splitter.next()) found.push(message.toString());
  }
  const rest = splitter.rest();
  return rest === null ? found : [...found, `unfinished ${rest}`];
}

const MESSAGES = ['{"a":{"b":[1,"}"]}}', "{}", '{"a":"\\"}\\\\"}', "[{}]"];

test("messages may follow each other with and without whitespace", () => {
  assert.deepEqual(split(MESSAGES.join("")), MESSAGES);
  assert.deepEqual(split(` ${MESSAGES.join(" \r\n\t")}\n\n`), MESSAGES);
  assert.deepEqual(split("", "  ", "\n"), []);
  assert.deepEqual(split("\ufeff{}", "\ufeff{}"), ["{}", "{}"], "a byte order mark is none of a message");
});

test("messages are found wherever the chunk boundaries fall", () => {
  const body = MESSAGES.join("\n");
  for (let cut = 0; cut <= body.length; cut++) {
    assert.deepEqual(split(body.slice(0, cut), body.slice(cut)), MESSAGES, `cut at ${cut}`);
  }
  assert.deepEqual(split(...body), MESSAGES);
});

test("an incomplete message is returned unchanged", () => {
  assert.deepEqual(split('{}{"a":', '"}'), ["{}", 'unfinished {"a":"}']);
});

test("input that is not a JSON object ends with its chunk, so that it can be rejected immediately", () => {
  assert.deepEqual(split("{}x{}", "{}"), ["{}", "x{}", "{}"]);
  assert.deepEqual(split("}"), ["}"]);
});

property("any objects are found again, wherever the pieces of the body end", (round) => {
  for (const chance of round.cases(300)) {
    const text = (): string => chance.list(chance.below(6), () => chance.pick([...'"\\{}[] a'])).join("");
    const messages = chance.list(1 + chance.below(4), () => JSON.stringify({ [text()]: [text(), { a: text() }] }));
    const body = Buffer.from(messages.join(chance.pick(["", "\n", " \r\n"])));
    assert.deepEqual(split(...chance.chunks(body).map(String)), messages);
  }
});

property("of a damaged body nothing is lost or made up but white space", (round) => {
  const bare = (text: string): string => text.replace(/^unfinished |[^!-~]/g, "");
  for (const chance of round.cases(300)) {
    const body = Buffer.from(chance.mutatedText(MESSAGES.join("\n")));
    assert.equal(
      split(...chance.chunks(body).map(String))
        .map(bare)
        .join(""),
      bare(body.toString()),
    );
  }
});
