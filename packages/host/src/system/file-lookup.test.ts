/** A symbolic link to itself stands in for a failing disk: every look-up through it fails, even for root. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { after, test } from "node:test";
import { NodeDisk } from "./disk.ts";
import { exists, existsForThisUser, textIfPresent } from "./file-lookup.ts";

const root = mkdtempSync(`${tmpdir()}/quorate-lookup-`);
after(() => rmSync(root, { recursive: true }));
writeFileSync(`${root}/file`, "text");
symlinkSync("loop", `${root}/loop`);
symlinkSync("missing", `${root}/dangling`);

test("a file is found, is not there, or the look-up throws", () => {
  for (const look of [exists, existsForThisUser, textIfPresent, (path: string) => new NodeDisk().exists(path)]) {
    assert.ok(look(`${root}/file`));
    for (const name of ["missing", "dangling", "file/below"]) assert.ok(!look(`${root}/${name}`));
    assert.throws(() => look(`${root}/loop`), { code: "ELOOP" });
  }
});

test("a failed read names its file", () => {
  assert.throws(() => textIfPresent(root), { path: root, message: /EISDIR.*quorate-lookup-/ });
});

const skip = process.getuid?.() === 0 ? false : "only root can be another user";

test("another user's file is passed over only where the caller asks for that", { skip }, () => {
  process.seteuid!(65_534);
  try {
    assert.throws(() => exists(`${root}/file`), { code: "EACCES" });
    assert.equal(existsForThisUser(`${root}/file`), false);
  } finally {
    process.seteuid!(0);
  }
});
