/** The settings, the notes and the checks of `npm run release`. platforms/release.test.ts builds whole releases. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { installScript } from "../packaging/install-script.ts";
import { PUBLICATION, parsePublication, VERSION } from "../packaging/publication.ts";
import { checkTag, releaseNotes } from "../packaging/release-notes.ts";

const REPOSITORY = "https://example.com/owner/name";
const CHANGELOG = `# Changelog

## 1.1.10 (unreleased)

Later.

## 1.1.1

### Added

- [A guide](docs/a.md#b), [above](#added) and [a site](https://example.org/).

## 1.0.0

Earlier.
`;

test("a setting that is misspelled, missing or malformed is refused by its name", () => {
  const parse = (changes: object) => () => parsePublication(JSON.stringify({ ...PUBLICATION, ...changes }));
  assert.throws(parse({ npmname: "a" }), /no setting "npmname"/);
  assert.throws(parse({ maintainer: undefined }), /"maintainer" must be null or NAME <EMAIL>/);
  for (const repository of [`${REPOSITORY}/`, `${REPOSITORY}.git`, `${REPOSITORY}'`, "git@example.com:owner/name"]) {
    assert.throws(parse({ repository }), /"repository" must be/);
  }
  assert.throws(parse({ imageRepository: "example.com/name:1" }), /without a tag/);
  parse({ repository: REPOSITORY, npmName: "@owner/name", imageRepository: "example.com:5000/owner/name" })();
});

test("the notes are the version's section of the changelog, with links that work outside the repository", () => {
  const files = `${REPOSITORY}/blob/v1.1.1`;
  assert.equal(
    releaseNotes(CHANGELOG, "1.1.1", REPOSITORY),
    `### Added\n\n- [A guide](${files}/docs/a.md#b), [above](${files}/CHANGELOG.md#added) and [a site](https://example.org/).\n`,
  );
  assert.match(releaseNotes(CHANGELOG, "1.1.1", null), /- A guide \(`docs\/a.md#b`\), /);
  assert.throws(() => releaseNotes(CHANGELOG, "1.1.0", null), /no section "## 1.1.0"/);
});

test("the changelog has notes for the version in package.json", () => {
  assert.match(releaseNotes(readFileSync(join(import.meta.dirname, "../CHANGELOG.md"), "utf8"), VERSION, null), /\w/);
});

test("a tag must name the version, which the changelog must not call unreleased", () => {
  checkTag("v1.1.1", CHANGELOG, "1.1.1");
  assert.throws(() => checkTag("v1.1.2", CHANGELOG, "1.1.1"), /needs v1\.1\.1$/);
  assert.throws(() => checkTag("v1.1.10", CHANGELOG, "1.1.10"), /still calls 1\.1\.10 unreleased/);
});

test("install.sh downloads from the repository's release by default, and has no default without a repository", () => {
  assert.ok(installScript("1.1.1", REPOSITORY).includes(`from='${REPOSITORY}/releases/download/v1.1.1'\n`));
  assert.ok(installScript("1.1.1", null).includes("from=''\n"));
});
