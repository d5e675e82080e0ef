import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { closedDirectory, directoryWithAuthority } from "./on-this-machine.ts";

const directory = mkdtempSync(join(tmpdir(), "this-machine-"));
after(() => rmSync(directory, { recursive: true }));

const skip = process.getuid?.() === 0 ? false : "only root can be another user";

test("another user hears that the data is closed to them, not that there is no authority", { skip }, () => {
  mkdirSync(join(directory, "authority"));
  writeFileSync(join(directory, "authority/authority.pem"), "");
  assert.equal(directoryWithAuthority(directory, "/"), directory);
  assert.equal(closedDirectory(directory, "/"), null);
  process.seteuid!(65_534);
  try {
    assert.equal(closedDirectory(directory, "/"), directory);
  } finally {
    process.seteuid!(0);
  }
});
