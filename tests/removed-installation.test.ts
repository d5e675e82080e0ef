/** A member goes on when an upgrade removes the directory that it was started from, as `nvm uninstall` does. */
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, cpSync, existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { freePort } from "@quorate/local-cluster/ports";
import { PATIENCE_MS, runQuorate, until } from "./harness/processes.ts";

test("backups, snapshots and passwords keep working when Node and Quorate are removed under the member", {
  skip: process.platform === "linux" ? false : "only Linux has /proc/self/exe",
}, async (t) => {
  const root = mkdtempSync(join(tmpdir(), "quorate-removed-"));
  const installed = join(root, "installed");
  const repository = join(import.meta.dirname, "..");
  execFileSync(process.execPath, [join(repository, "build/build.js"), "--to-run"]);
  for (const name of ["dist", "package.json"])
    cpSync(join(repository, name), join(installed, name), { recursive: true });
  copyFileSync(process.execPath, join(installed, "node"));
  const [client, peer] = [await freePort(), await freePort()].map((port) => `http://127.0.0.1:${port}`);
  const flags = [`--listen-client-urls=${client}`, `--advertise-client-urls=${client}`, `--listen-peer-urls=${peer}`];
  flags.push(
    `--data-dir=${root}/data`,
    "--unsafe-no-fsync",
    "--bcrypt-cost=4",
    "--backup-to=~/backups",
    "--backup-every=1s",
  );
  const member = spawn(join(installed, "node"), [join(installed, "dist/quorate.js"), "serve", ...flags], {
    env: { HOME: root, TMPDIR: root, PATH: "" },
    stdio: "ignore",
  });
  t.after(async () => {
    if (member.kill("SIGKILL")) await once(member, "exit");
    rmSync(root, { recursive: true, force: true, maxRetries: 5 });
  });
  await until("the member has looked at its destination", () => existsSync(join(root, "backups")));
  rmSync(installed, { recursive: true });

  for (const words of [
    ["put", "a", "b"],
    ["user", "add", "ann:secret"],
    ["snapshot", "save", join(root, "saved.db")],
  ]) {
    const { code, stderr } = await runQuorate([
      "ctl",
      ...words,
      `--endpoints=${client}`,
      `--command-timeout=${PATIENCE_MS}ms`,
    ]);
    assert.equal(code, 0, `${words.join(" ")}: ${stderr}`);
  }
  await until("a backup has the key", () =>
    readdirSync(join(root, "backups")).some((name) => /-rev2-.*db$/.test(name)),
  );
  member.kill("SIGTERM");
  await once(member, "exit");
  assert.doesNotMatch(readdirSync(root).join(), /quorate-workers/);
});
