/**
 * A member keeps running when an upgrade removes its installation directory, as `nvm uninstall` does, or replaces its
 * files.
 */
import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { freePort } from "@quorate/local-cluster/free-ports";
import { runQuorate, until, WAIT_TIMEOUT_MS } from "./harness/processes.ts";

interface Installed {
  readonly root: string;
  readonly installed: string;
  readonly member: ChildProcess;
  /** Writes a key, hashes a password and saves a snapshot, for which the member needs its threads. */
  useWorkers(): Promise<void>;
}

/** Starts a member from a copy of the build. `ownsNode`: the copy has Node as well. */
async function startInstalled(t: TestContext, ownsNode: boolean, more: readonly string[]): Promise<Installed> {
  const root = mkdtempSync(join(tmpdir(), "quorate-removed-"));
  const installed = join(root, "installed");
  const repository = join(import.meta.dirname, "..");
  execFileSync(process.execPath, [join(repository, "build/build.js"), "--to-run"]);
  for (const name of ["dist", "package.json", "node_modules/bcryptjs"])
    cpSync(join(repository, name), join(installed, name), { recursive: true });
  const node = ownsNode ? join(installed, "node") : process.execPath;
  if (ownsNode) copyFileSync(process.execPath, node);
  const [client, peer] = [await freePort(), await freePort()].map((port) => `http://127.0.0.1:${port}`);
  const flags = [`--listen-client-urls=${client}`, `--advertise-client-urls=${client}`, `--listen-peer-urls=${peer}`];
  flags.push(`--data-dir=${root}/data`, "--unsafe-no-fsync", "--bcrypt-cost=4", ...more);
  // Prevent a timed commit from starting a worker thread before or while the test changes the files.
  flags.push("--backend-batch-interval=1h");
  const member = spawn(node, [join(installed, "dist/quorate.js"), "serve", ...flags], {
    env: { HOME: root, TMPDIR: root, PATH: "" },
    stdio: "ignore",
  });
  t.after(async () => {
    if (member.kill("SIGKILL")) await once(member, "exit");
    rmSync(root, { recursive: true, force: true, maxRetries: 5 });
  });
  await until("the member serves", () =>
    fetch(`${client}/health`).then(
      ({ ok }) => ok,
      () => false,
    ),
  );
  const useWorkers = async (): Promise<void> => {
    for (const words of [
      ["put", "a", "b"],
      ["user", "add", "ann:secret"],
      ["snapshot", "save", join(root, "saved.db")],
    ]) {
      const { code, stderr } = await runQuorate([
        "ctl",
        ...words,
        `--endpoints=${client}`,
        `--command-timeout=${WAIT_TIMEOUT_MS}ms`,
      ]);
      assert.equal(code, 0, `${words.join(" ")}: ${stderr}`);
    }
  };
  return { root, installed, member, useWorkers };
}

test("backups, snapshots and passwords keep working when Node and Quorate are removed under the member", {
  skip: process.platform === "linux" ? false : "only Linux has /proc/self/exe",
}, async (t) => {
  const flags = ["--backup-to=~/backups", "--backup-every=1s"];
  const { root, installed, member, useWorkers } = await startInstalled(t, true, flags);
  // The first backup has started the member's writer. A later backup fails if files vanish while it loads them, and is
  // retried.
  await until(
    "a backup is made",
    () => existsSync(join(root, "backups")) && readdirSync(join(root, "backups")).some((name) => name.endsWith(".db")),
  );
  rmSync(installed, { recursive: true });
  await useWorkers();
  await until("a backup has the key", () =>
    readdirSync(join(root, "backups")).some((name) => /-rev2-.*db$/.test(name)),
  );
  member.kill("SIGTERM");
  await once(member, "exit");
  assert.doesNotMatch(readdirSync(root).join(), /quorate-workers/);
});

for (const how of ["replace", "are copied over"]) {
  test(`a member that has yet to start a thread runs no worker of another build whose files ${how} its own`, async (t) => {
    const { root, installed, useWorkers } = await startInstalled(t, false, []);
    const dist = join(installed, "dist");
    if (how === "replace") rmSync(dist, { recursive: true });
    mkdirSync(dist, { recursive: true });
    const trace = join(root, "foreign-worker-ran");
    const script = `process.getBuiltinModule("node:fs").writeFileSync(${JSON.stringify(trace)}, "");`;
    for (const name of ["storage", "password", "backup"]) writeFileSync(join(dist, `${name}-worker.js`), script);
    await useWorkers().finally(() => assert.ok(!existsSync(trace), "a worker of the other build has run"));
  });
}
