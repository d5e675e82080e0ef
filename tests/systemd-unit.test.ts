/** A member works under the system call filter of packaging/quorate.service, as systemd's own lists define it. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { chownSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { NODE, runQuorate, ServerProcess, until } from "./harness/processes.ts";
import { unless, without } from "./harness/programs.ts";

const UNIT = readFileSync(join(import.meta.dirname, "../packaging/quorate.service"), "utf8");
const MEGABYTE = 1024 * 1024;

/** Returns the system calls of a group such as @privileged, or the one that `name` is. */
function callsOf(name: string): string[] {
  if (!name.startsWith("@")) return [name];
  const listing = execFileSync("systemd-analyze", ["syscall-filter", name], { encoding: "utf8" });
  return [...listing.matchAll(/^ +([@\w-]+)$/gm)].flatMap(([, each]) => callsOf(each!));
}

function allowedCalls(): Set<string> {
  const allowed = new Set<string>();
  for (const [, denies, names] of UNIT.matchAll(/^SystemCallFilter=(~?)(.*)$/gm)) {
    for (const call of names!.split(" ").flatMap(callsOf)) allowed[denies ? "delete" : "add"](call);
  }
  return allowed;
}

/** Compiles a program that runs Node with its arguments, under a seccomp filter that fails all other calls with EPERM. */
function compileSandbox(path: string): void {
  const rules = [...allowedCalls()].map((call) => `#ifdef __NR_${call}\nALLOW(__NR_${call})\n#endif`);
  const source = `
    #include <errno.h>
    #include <linux/filter.h>
    #include <linux/seccomp.h>
    #include <sys/prctl.h>
    #include <sys/stat.h>
    #include <sys/syscall.h>
    #include <unistd.h>
    #define ALLOW(n) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, n, 0, 1), BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    struct sock_filter rules[] = {
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0),
      ${rules.join("\n")}
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM)};
    int main(int count, char **args) {
      struct sock_fprog program = {sizeof rules / sizeof *rules, rules};
      if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program)) return 125;
      umask(${/^UMask=(\d+)$/m.exec(UNIT)![1]});
      args[0] = ${JSON.stringify(NODE)};
      execvp(args[0], args);
      return 126;
    }`;
  execFileSync("gcc", ["-x", "c", "-o", path, "-"], { input: source });
}

const skip = without("gcc") || unless(() => callsOf("@chown"), "systemd's lists of system calls are not here");

describe("under the unit's system call filter", { skip, timeout: 240_000 }, () => {
  const scratch = mkdtempSync(join(tmpdir(), "quorate-unit-"));
  const node = join(scratch, "sandbox");
  before(() => compileSandbox(node));
  after(() => rmSync(scratch, { recursive: true, force: true }));

  /** Starts a member whose log is rotated by its first line, and waits until only the newest old file is left, compressed. */
  async function logAfterRotation(name: string, prepare: (path: string) => void = () => {}): Promise<string> {
    const directory = join(scratch, name);
    const path = join(directory, "etcd.log");
    mkdirSync(directory);
    writeFileSync(path, "x".repeat(MEGABYTE));
    writeFileSync(join(directory, "etcd-2020-01-01T00-00-00.000.log"), "old");
    prepare(path);
    const rotation = '--log-rotation-config-json={"maxsize": 1, "maxbackups": 1, "compress": true}';
    const flags = [`--log-outputs=${path}`, "--enable-log-rotation", rotation];
    const server = await ServerProcess.quorate({ node, flags });
    try {
      const expected = /^etcd-(?!2020)[^,]*\.log\.gz,etcd\.log$/;
      await until("one compressed file is left", () => expected.test(readdirSync(directory).sort().join()));
      return readFileSync(path, "utf8");
    } finally {
      await server.dispose();
    }
  }

  it("rotated logs are compressed and deleted", async () => {
    assert.doesNotMatch(await logAfterRotation("own"), /"level":"error"/);
  });

  it("a log's owner that cannot be kept is reported, and the cleanup goes on", {
    skip: process.getuid?.() !== 0 && "only root can give a file away",
  }, async () => {
    const log = await logAfterRotation("foreign", (path) => chownSync(path, 0, 2379));
    assert.match(log, /cannot give a new log file the owner of the old one.*EPERM/);
  });

  it("a member hashes a password, defragments, writes its audit log and takes a backup", async () => {
    const [backups, audit] = [join(scratch, "backups"), join(scratch, "audit.log")];
    mkdirSync(backups);
    const server = await ServerProcess.quorate({ node, flags: [`--backup-to=${backups}`, `--audit-log=${audit}`] });
    try {
      for (const words of ["put k v", "user add root:secret", "defrag"]) {
        const { code, stderr } = await runQuorate(["ctl", `--endpoints=${server.endpoint}`, ...words.split(" ")]);
        assert.equal(code, 0, stderr);
      }
      await until("there is a backup", () =>
        readdirSync(backups, { recursive: true }).some((name) => /\.db/.test(`${name}`)),
      );
      assert.equal(await server.kill("SIGTERM"), "SIGTERM");
      assert.match(readFileSync(audit, "utf8"), /Auth\/UserAdd/);
      assert.doesNotMatch(server.log, /EPERM|"level":"error"/);
    } finally {
      await server.dispose();
    }
  });
});
