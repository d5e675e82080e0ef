/** A member exits although the resolver does not answer, as when a cluster's DNS is down. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { closeSync, constants, mkdtempSync, openSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { nullOnError } from "@quorate/platform";
import { runQuorate, ServerProcess, until, withoutPidNamespaces } from "./harness/processes.ts";
import { unless } from "./harness/programs.ts";

const withoutGlibc = () =>
  unless(() => execFileSync("getconf", ["GNU_LIBC_VERSION"], { stdio: "pipe" }), "the resolver is not glibc's");

test("process 1 exits on SIGTERM while the lookup of a peer's name hangs", {
  skip: withoutPidNamespaces() || withoutGlibc(),
}, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-test-"));
  t.after(() => rmSync(directory, { recursive: true, force: true }));

  // glibc reads this file before it sends a query for a name without dots. Reading a FIFO blocks.
  const aliases = join(directory, "aliases");
  execFileSync("mkfifo", [aliases]);
  const server = await ServerProcess.quorate({ isProcess1: true, environment: { HOSTALIASES: aliases } });
  t.after(() => server.dispose());

  const add = ["member", "add", "b", "--learner", "--peer-urls=http://peer-b:2380"];
  assert.equal((await runQuorate(["ctl", `--endpoints=${server.endpoint}`, ...add])).code, 0);

  // This fails while the FIFO has no reader.
  const openAliases = () => nullOnError(() => openSync(aliases, constants.O_WRONLY | constants.O_NONBLOCK));
  const descriptor = await until("the lookup has begun", openAliases);
  t.after(() => closeSync(descriptor));

  const ended = server.kill("SIGTERM");
  await until("the member has exited", () => server.hasExited);
  assert.equal(await ended, 0, server.log);
  assert.match(server.log, /"msg":"closed etcd server"/);
});
