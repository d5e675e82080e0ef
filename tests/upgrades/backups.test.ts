/** A release without owner markers and this one share a destination for backups. */
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { allocateMembers, RunningCommand, ServerProcess, until } from "../harness/processes.ts";
import { release, withoutReleases } from "./release-builder.ts";

/** A release whose backups have no owner marker. */
const EARLIER = "f942494b";

const madeBy = (member: ServerProcess): string[] => member.logged("made a backup").map(({ name }) => String(name));

function backupsIn(folder: string, hasMarker: boolean): string[] {
  const names = readdirSync(folder).sort();
  const isMarked = (name: string): boolean =>
    names.some((each) => each.startsWith(name.replace(/^quorate-(.*)\.db$/, ".owner-$1-")));
  return names.filter((name) => /^quorate-.*\.db$/.test(name) && isMarked(name) === hasMarker);
}

test("members of both releases back up to one directory, and the earlier release lists and restores this one's backups", {
  skip: withoutReleases(EARLIER),
}, async (t) => {
  const main = release(EARLIER);
  const root = mkdtempSync(join(tmpdir(), "quorate-backups-"));
  const members: ServerProcess[] = [];
  t.after(async () => {
    await Promise.all(members.map((member) => member.dispose()));
    rmSync(root, { recursive: true, force: true, maxRetries: 5 });
  });
  const older = async (...words: string[]): Promise<string> => {
    const { code, stdout, stderr } = await new RunningCommand(process.execPath, [main, ...words]).end();
    assert.equal(code, 0, stderr);
    return stdout;
  };
  const place = join(root, "shared");
  const cluster = await allocateMembers(3);
  const start = async (i: number, options: { main?: string; flags?: string[] }): Promise<ServerProcess> => {
    const flags = ["--unsafe-no-fsync", ...(options.flags ?? [])];
    const member = await ServerProcess.quorate({
      ...cluster[i]!,
      ...options,
      cluster,
      flags,
      directory: `${root}/${i}`,
    });
    members.push(member);
    return member;
  };
  const flags = [`--backup-to=${place}`, "--backup-every=1s", "--backup-keep=1s"];
  // The earlier release keeps all, so that it deletes none of the backups that the test expects.
  const [earlier] = await Promise.all([start(0, { main, flags: [...flags, "--backup-keep=1h"] }), start(1, { main })]);
  await until("the earlier release has made a backup", () => madeBy(earlier)[0]);
  const current = await start(2, { flags });
  const count = (): number => madeBy(earlier).length + madeBy(current).length;
  const before = count();
  await until("one of them has made another", () => count() > before);
  await earlier.kill("SIGTERM");
  const unmarked = backupsIn(place, false);
  const removals = (): number => current.logged("removed an expired backup").length;
  const removed = removals();
  await until("this release has expired another backup", () => removals() > removed);
  await current.kill("SIGTERM");
  assert.notDeepEqual(unmarked, []);
  assert.deepEqual(backupsIn(place, false), unmarked, "the earlier release's backups are kept");

  const name = backupsIn(place, true).at(-1)!;
  assert.ok((await older("backup", "list", place)).includes(name));
  await older("cluster", "restore", name, `--from=${place}`, "--yes", `--data-dir=${root}/restored`);
  assert.ok(existsSync(join(root, "restored")));
});
