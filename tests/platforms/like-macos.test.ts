/**
 * Runs the tutorial and some of `npm test` on Linux, without what macOS lacks (like-macos.sh and like-macos.cjs). This
 * finds code that depends on Linux. It does not show that Quorate works on macOS: the kernel, the file system with its
 * case-sensitive names, and commands such as `grep` are still those of Linux.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { stepsOf } from "../manual/page.ts";
import { take } from "../manual/steps.ts";
import { Checkout, Terminal, withoutOwnMachines } from "../manual/terminal.ts";
import { ROOT, withoutTools } from "./harness.ts";

const LIKE_MACOS = `. ${import.meta.dirname}/like-macos.sh ${import.meta.dirname}`;
const TEST_FILES = [
  "packages/host/src/system/{directory-lock.long,disk,file-lock,process-stats}.test.ts",
  "packages/{certificates/src/machine/system-cas,host/src/tls/client-tls}.test.ts",
  "tests/{embedding,join,kill,witness-command}.test.ts",
];

describe("without what macOS lacks", { skip: withoutOwnMachines() || withoutTools("pgrep", "curl") }, () => {
  const checkout = new Checkout();
  after(() => checkout.dispose());

  /** Runs `work` in a terminal whose working directory is the checkout, reached through a symbolic link. */
  async function inTerminal(work: (terminal: Terminal) => Promise<void>): Promise<void> {
    const terminal = new Terminal(checkout);
    try {
      await terminal.run(`${LIKE_MACOS}; ln -s "$PWD" "$TMPDIR/quorate" && cd "$TMPDIR/quorate"`, []);
      await terminal.run("alias quorate=./dist/quorate.js", []);
      await terminal.run("quorate version", ["...", "...darwin-...", "..."]);
      await work(terminal);
    } finally {
      await terminal.dispose();
      checkout.clean();
    }
  }

  it("the tutorial works as documented", () =>
    inTerminal(async (terminal) => {
      const steps = stepsOf(readFileSync(join(ROOT, "docs/start/tutorial.md"), "utf8"));
      // The checkout is installed, with the programs for Linux.
      for (const step of steps) if (step.kind !== "command" || step.text !== "npm install") await take(step, terminal);
    }));

  it("a member restarts after Finder has left a .DS_Store in each directory, and keeps others from its port", () =>
    inTerminal(async (terminal) => {
      const ready = ["...", "...ready to serve client requests...", "..."];
      await terminal.start("quorate serve", ready);
      await terminal.run("quorate put greeting hello", ["OK"]);
      await terminal.interrupt();
      await terminal.run("find default.etcd -type d -exec sh -c 'echo Bud1 > $0/.DS_Store' {} ';'", []);
      await terminal.start("quorate serve", ready);
      await terminal.run("quorate get greeting", ["greeting", "hello"]);
      const advice = "...find it with lsof -nP -iTCP:2379 -sTCP:LISTEN...";
      await terminal.run("! quorate serve --data-dir other.etcd", ["...", advice]);
    }));

  it("the tests of locks, disks and main features pass, or are skipped", () => {
    const { NODE_TEST_CONTEXT: _, ...env } = process.env;
    const script = `${LIKE_MACOS}; ${process.execPath} tests/run.ts ${TEST_FILES.join(" ")}; exit`;
    const namespaces = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"];
    const { status, stdout, stderr } = spawnSync("unshare", [...namespaces, "bash", "-c", script], {
      cwd: ROOT,
      env,
      encoding: "utf8",
      timeout: 1_200_000,
      killSignal: "SIGKILL",
    });
    assert.equal(status, 0, stdout + stderr);
    assert.match(stdout, /this machine has no other loopback addresses/);
    assert.match(stdout, /^ℹ pass [1-9]/m);
  });
});
