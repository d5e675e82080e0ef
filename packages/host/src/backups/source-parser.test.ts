import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { property } from "@quorate/platform/testing";
import { parseDestination } from "../config/backup-destination.ts";
import { type ParsedSource, parseSource } from "./source-parser.ts";

const NAME = "quorate-20260101T000000Z-rev1-c1.db";

const root = mkdtempSync(join(tmpdir(), "quorate-"));
after(() => rmSync(root, { recursive: true }));

const ENVIRONMENT = { HOME: root, POD: "m1" };
const file = (place: string, name: string): ParsedSource => ({ kind: "file", place, name });
const destination = (place: string): ParsedSource => ({ kind: "destination", place });

const SOURCES: Readonly<Record<string, ParsedSource>> = {
  [NAME]: { kind: "name", name: NAME },
  [`./${NAME}`]: file(process.cwd(), NAME),
  "~/": destination(root),
  "~/missing": file(root, "missing"),
  "file:///missing/a%20b.db": file("/missing", "a b.db"),
  "s3://vault.db": destination("s3://vault.db"),
  ' "S3://vault//$POD/" ': destination("s3://vault/m1"),
  "s3://vault/prod.example.com/": destination("s3://vault/prod.example.com"),
  "s3://vault/x.db": file("s3://vault", "x.db"),
  "s3://vault/a/x.db.gz": file("s3://vault/a", "x.db.gz"),
  "s3://vault/a/x.db.age": file("s3://vault/a", "x.db.age"),
};

test("a source is a name, a file or a destination", () => {
  for (const [typed, expected] of Object.entries(SOURCES)) {
    assert.deepEqual(parseSource(typed, ENVIRONMENT), expected);
    assert.deepEqual(parseSource(typed, ENVIRONMENT, "file"), expected);
  }
});

test("the caller decides a URL with another extension", () => {
  assert.deepEqual(parseSource("s3://vault/x.snap", {}), destination("s3://vault/x.snap"));
  assert.deepEqual(parseSource("s3://vault/x.snap", {}, "file"), file("s3://vault", "x.snap"));
});

test("a backup's name means the file in the working directory, if there is one", (t) => {
  const previous = process.cwd();
  t.after(() => process.chdir(previous));
  process.chdir(root);
  writeFileSync(NAME, "");

  assert.deepEqual(parseSource(NAME, {}), file(process.cwd(), NAME));
});

property("any text is rejected, or gives a canonical place and a name without a directory", (round) => {
  for (const chance of round.cases(500)) {
    const typed = chance.mutated(Buffer.from(chance.pick(Object.keys(SOURCES)))).toString();
    const likely = chance.pick(["file", "destination"] as const);
    const source = round.attempt(() => parseSource(typed, ENVIRONMENT, likely), /^Error: /);
    if (source === undefined) continue;

    if (source.kind !== "name") assert.equal(parseDestination(source.place).text, source.place);
    if (source.kind !== "destination") assert.match(source.name, /^[^/]+$/);
  }
});
