/**
 * Runs every etcdctl command three ways: etcdctl against etcd, etcdctl against Quorate, and `quorate ctl` against
 * another Quorate. Exit codes, stdout and stderr must match, except for IDs, addresses, sizes and durations
 * (etcdctl-parity/transcript-terminal.ts). The commands are in etcdctl-parity/command-lines.ts.
 *
 * ETCD and ETCDCTL name the programs (default: from PATH). `quorate ctl` is included only if they have the version that
 * it emulates.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { PARTS } from "./etcdctl-parity/command-lines.ts";
import { differencesIn, Terminal } from "./etcdctl-parity/transcript-terminal.ts";
import { NODE, ServerProcess } from "./harness/processes.ts";
import { pathOf, without } from "./harness/programs.ts";

const ROOT = join(import.meta.dirname, "..");
/** The compiled command, as installed. It starts in a third of the time. */
const QUORATE = join(ROOT, "dist/quorate.js");
const hasOwnCtl = without("etcd 3.7", "etcdctl 3.7") === false;

describe(`etcdctl${hasOwnCtl ? ", and quorate ctl in its place," : ""} says the same of Quorate as etcdctl of etcd`, {
  skip: without("etcd", "etcdctl"),
}, () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-alike-"));
  const servers: ServerProcess[] = [];
  const terminals: Record<string, Terminal> = {};

  before(async () => {
    const open = async (name: string, program: readonly string[], starting: Promise<ServerProcess>): Promise<void> => {
      const server = await starting;
      servers.push(server);
      terminals[name] = new Terminal(program, server.endpoint, join(directory, String(servers.length)));
    };
    await open("of etcdctl at etcd", [pathOf("etcdctl")], ServerProcess.etcd());
    await open("of etcdctl at Quorate", [pathOf("etcdctl")], ServerProcess.quorate());
    if (!hasOwnCtl) return;
    execFileSync(process.execPath, [join(ROOT, "build/build.js"), "--to-run"]);
    await open("of quorate ctl", [NODE, QUORATE, "ctl"], ServerProcess.quorate());
  });
  after(async () => {
    await Promise.all(servers.map((server) => server.dispose()));
    rmSync(directory, { recursive: true, force: true });
  });

  for (const { name, lines } of PARTS) {
    test(name, async () => {
      const known = lines.filter((line) => typeof line === "string" || !line.since || !without(`etcd ${line.since}`));
      assert.equal(await differencesIn(known, terminals), "");
    });
  }
});
