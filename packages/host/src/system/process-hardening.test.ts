import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

const MODULE = JSON.stringify(join(import.meta.dirname, "process-hardening.ts"));

/** Runs `script` in a child process, with `hardenProcess`, `log` and `inspector` in scope, and returns its output. */
function run(script: string, nodeOptions: readonly string[] = []): string {
  const source = `
    import inspector from "node:inspector";
    import { hardenProcess } from ${MODULE};
    const print = (level) => (message, fields) => console.log(level, message.slice(0, 24), new URL(fields.address).hostname);
    const log = { warn: print("warn"), error: print("error") };
    ${script}`;
  const { stdout } = spawnSync(process.execPath, [...nodeOptions, "--input-type=module", "-e", source], {
    encoding: "utf8",
  });
  return stdout;
}

test("a debugger that SIGUSR1 opened before we could listen for the signal is closed, and stays closed", () => {
  // Node opens the debugger several times per signal. It is closed before any event-loop turn ends, so one of those
  // comes later. --debug-port avoids 9229, which another test may be using.
  const printed = run(
    `process.kill(process.pid, "SIGUSR1");
     while (inspector.url() === undefined);
     hardenProcess(log);
     console.log(inspector.url());
     const signalled = new Promise((resolve) => process.on("SIGUSR1", resolve));
     process.kill(process.pid, "SIGUSR1");
     await Promise.all([signalled, new Promise((resolve) => setTimeout(resolve, 100))]);
     console.log(inspector.url());`,
    ["--debug-port=0"],
  );
  assert.equal(printed, "undefined\nundefined\n");
});

test("a debugger opened by --inspect stays open on loopback and is closed on other addresses", () => {
  const script = "hardenProcess(log); console.log(inspector.url() === undefined); process.exit()";
  assert.equal(run(script, ["--inspect=127.0.0.1:0"]), "warn Node's debugger is open; 127.0.0.1\nfalse\n");
  assert.equal(run(script, ["--inspect=0.0.0.0:0"]), "error closing Node's debugger, 0.0.0.0\ntrue\n");
});

test("core dumps and reports are left without memory and environment", {
  skip: process.platform !== "linux" && "needs /proc",
}, () => {
  const script = `hardenProcess(log);
    const { readFileSync } = process.getBuiltinModule("node:fs");
    console.log(readFileSync("/proc/self/coredump_filter", "latin1").trim());
    console.log("environmentVariables" in process.report.getReport());`;
  // The child inherits the test process's own filter.
  const inherited = readFileSync("/proc/self/coredump_filter", "latin1").trim();
  assert.equal(run(script), `${inherited === "00000033" ? "00000010" : inherited}\nfalse\n`);
});
