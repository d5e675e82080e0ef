/** Starts one member with insecure settings, and follows the commands in their remedies until they are gone. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import type { InsecureSetting } from "../packages/health/src/index.ts";
import { MAIN, NODE, RunningCommand, runQuorate, ServerProcess, until } from "./harness/processes.ts";

test("a start logs each insecure setting once, status lists them for root alone, and the remedies' commands work", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-it's insecure-"));
  const key = join(directory, "token.key");
  writeFileSync(key, "k".repeat(64));
  mkdirSync(join(directory, "data"));
  chmodSync(key, 0o644);
  chmodSync(join(directory, "data"), 0o755);
  const flags = [`--auth-token=jwt,sign-method=HS256,priv-key=${key}`, "--unsafe-no-fsync"];
  const server = await ServerProcess.quorate({ directory, flags });
  t.after(async () => {
    await server.dispose();
    rmSync(directory, { recursive: true });
  });
  const endpoints = `--endpoints=${server.endpoint}`;
  const status = async (...more: string[]): Promise<string> =>
    (await runQuorate(["cluster", "status", endpoints, "--security", ...more])).stdout;
  /** Runs the commands that a remedy quotes. Each prompt for a password gets "secret". */
  const follow = async ({ remedy }: InsecureSetting, fill = (command: string): string => command): Promise<void> => {
    for (const [, command] of remedy.matchAll(/"(.*?)"/g)) {
      const [program, ...words] = fill(command!).split(" ");
      if (program === "chmod") {
        execFileSync("sh", ["-c", command!]);
        continue;
      }
      const running = new RunningCommand(NODE, [MAIN, ...words, endpoints]);
      if (/user (add|passwd)/.test(command!)) running.write("secret\nsecret\n");
      const { code, stderr } = await running.end();
      assert.equal(code, 0, `${command}: ${stderr}`);
    }
  };

  await until("the member has logged its start", () => server.logged("ready to serve client requests").length > 0);
  const logged = server.logged("insecure setting");
  assert.deepEqual(
    logged.map(({ level, id }) => `${level} ${id}`),
    [
      "info loopback-without-authentication",
      "info low-bcrypt-cost",
      "info data-directory-permissions",
      "info key-file-permissions",
      "warn no-fsync",
    ],
  );
  const [authentication, bcrypt, data, keys] = logged as unknown as InsecureSetting[];
  for (const setting of [data!, keys!, authentication!]) await follow(setting);
  await follow(bcrypt!, (command) => command.replace("NAME", "root --user=root:secret"));

  const [own] = JSON.parse(await status("--user=root:secret", "-w", "json")).security;
  const remaining: readonly InsecureSetting[] = own.insecureSettings;
  assert.deepEqual(
    remaining.map(({ id }) => id),
    ["low-bcrypt-cost", "peer-plaintext", "no-fsync"],
  );
  const peerUrl = `https://127.0.0.1:${server.ports.peer}`;
  await follow(remaining[1]!, (command) =>
    command.replace("ID", own.id).replace("URL", `${peerUrl} --user=root:secret`),
  );

  await runQuorate(["ctl", "user", "add", "app:secret", "--user=root:secret", endpoints]);
  assert.match(await status("--user=app:secret"), /\nInsecure settings:\ndefault: not checked, because only .* root/);
});
