/** What the commands say about files that a running member cannot read, before and after their repair. */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { freePort } from "@quorate/local-cluster/free-ports";
import { MemberProcess } from "@quorate/local-cluster/member-process";
import { MAIN, NODE, runQuorate, until } from "./harness/processes.ts";

test("status and merge name a file that a member cannot read, until it is repaired", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-unreadable-"));
  const member = new MemberProcess("member", { keptLogCharacters: 200_000 });
  t.after(async () => {
    await member.end("SIGKILL");
    rmSync(directory, { recursive: true });
  });
  const clientUrl = `http://127.0.0.1:${await freePort()}`;
  const peerUrl = `https://127.0.0.1:${await freePort()}`;
  const cluster = (...args: string[]) =>
    runQuorate(["cluster", ...args, `--endpoints=${clientUrl}`], { cwd: directory });

  const records = join(directory, "data/unmerged.json");
  mkdirSync(join(directory, "data"));
  writeFileSync(records, "[{");
  const flags = [
    "--address=127.0.0.1",
    "--name=m1",
    "--data-dir=data",
    `--listen-client-urls=${clientUrl}`,
    `--advertise-client-urls=${clientUrl}`,
    `--listen-peer-urls=${peerUrl}`,
    `--initial-advertise-peer-urls=${peerUrl}`,
  ];
  member.launch({ program: NODE, args: [MAIN, "serve", ...flags], directory });
  await until("the member serves", () => {
    assert.ok(!member.hasExited, member.log);
    return member.log.includes("ready to serve");
  });

  // Not even root can read a symbolic link to itself.
  const key = join(directory, "data/authority/authority.key");
  renameSync(key, `${key}.kept`);
  symlinkSync(key, key);
  await until("status names the key's error", async () => (await cluster("status")).stdout.includes("ELOOP"));
  const status = await cluster("status");
  assert.notEqual(status.code, 0);
  assert.match(status.stdout, /m1 cannot read\s+\S*unmerged\.json/);
  assert.doesNotMatch(status.stdout, /No voter holds/);
  assert.match((await cluster("merge", "--data-dir=data")).stderr, /m1 may know of unmerged writes.*malformed/);

  renameSync(`${key}.kept`, key);
  writeFileSync(records, "[]");
  await until("status is rid of both", async () => !(await cluster("status")).stdout.includes("cannot read"));
  assert.match((await cluster("merge", "--data-dir=data")).stdout, /No member knows/);
});
