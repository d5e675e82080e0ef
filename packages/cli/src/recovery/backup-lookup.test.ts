import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import "../../../host/src/testing/no-aws.ts";
import { type BackupSearch, type FoundBackup, findBackup } from "./backup-lookup.ts";

const NAME = "quorate-20260101T000000Z-rev1-c1.db";
const directory = mkdtempSync(join(tmpdir(), "quorate-"));
writeFileSync(join(directory, NAME), "");
writeFileSync(join(directory, "backup-to"), `${directory}\n`);
after(() => rmSync(directory, { recursive: true }));

function find(given: string, search: Partial<BackupSearch> = {}): Promise<FoundBackup> {
  return findBackup(given, {
    from: undefined,
    dataDirectories: [],
    environment: {},
    downloadPath: () => assert.fail(),
    ...search,
  });
}

test("a backup name is found through --from, $ETCD_BACKUP_TO, or the destination recorded by a local member", async () => {
  const path = join(directory, NAME);
  const searches = [
    { from: directory },
    { environment: { ETCD_BACKUP_TO: directory } },
    { dataDirectories: [join(directory, "none"), directory] },
  ];
  for (const search of searches)
    assert.deepEqual(await find(NAME, search), { path, origin: path, timeMs: Date.UTC(2026, 0, 1) });
});

test("an unknown backup name is rejected with the destinations that were searched", async () => {
  await assert.rejects(find(NAME), /no member here has --backup-to\. --from names another backup destination/);
  await assert.rejects(
    find(NAME.replace("rev1", "rev2"), { dataDirectories: [directory] }),
    /quorate-\w+ has no quorate-/,
  );
});

test("a whole backup destination is rejected with the command that lists its backups", async () => {
  await assert.rejects(find(directory), /holds backups, of which one has to be named: "quorate backup list /);
  const environment = { AWS_ACCESS_KEY_ID: "a", AWS_SECRET_ACCESS_KEY: "b", AWS_ENDPOINT_URL: "http://127.0.0.1:1" };
  await assert.rejects(find("s3://vault/a/", { environment }), /"quorate backup list s3:\/\/vault\/a" shows them/);
});

test("the path, --from and $ETCD_BACKUP_TO are expanded or rejected in the same way as --backup-to", async () => {
  const environment = { HOME: directory };
  const found = [
    await find(`~/${NAME}`, { environment }),
    await find(NAME, { from: " $HOME ", environment }),
    await find(NAME, { environment: { ...environment, ETCD_BACKUP_TO: '"~"' } }),
  ];
  for (const { path } of found) assert.equal(path, join(directory, NAME));
  await assert.rejects(find(NAME, { from: "backup@nas:/srv" }), /--from: this names another machine/);
});
