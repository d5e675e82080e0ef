import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

test("signals that etcd survives do not terminate the command", { skip: process.platform !== "linux" }, () => {
  const main = JSON.stringify(join(import.meta.dirname, "main.ts"));
  for (const signal of ["SIGUSR1", "SIGUSR2", "SIGALRM", "SIGVTALRM", "SIGIO", "SIGPWR", "SIGXCPU"]) {
    // A fatal signal that a process sends to itself terminates it before kill() returns.
    const script = `process.argv[2] = "help";
      process.exit = () => {};
      await import(${main});
      process.kill(process.pid, "${signal}");
      console.log("alive");`;
    const ended = spawnSync(process.execPath, ["--input-type=module", "-e", script], { encoding: "utf8" });
    assert.deepEqual([ended.signal, ended.stdout.endsWith("alive\n")], [null, true], signal);
  }
});

test("invoked as etcdctl, the program has etcdctl's commands and uses that name", () => {
  const folder = mkdtempSync(join(tmpdir(), "called-"));
  try {
    const link = join(folder, "etcdctl");
    symlinkSync(join(import.meta.dirname, "main.ts"), link);
    const answerTo = (...words: string[]): string =>
      spawnSync(process.execPath, [link, ...words], { encoding: "utf8" }).stdout;
    const [page, list, offers] = [answerTo("snapshot", "save", "--help"), answerTo("help"), answerTo("__complete", "")];
    assert.match(page, /^ {2}etcdctl snapshot save \/backup/m);
    assert.match(answerTo("options"), /if 0, it defaults to 2.0 MiB/);
    for (const text of [list, offers]) assert.match(text, /Use `etcdctl lease --help`/);
    assert.doesNotMatch(page + list + offers, /quorate/);
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test("ctl commands work without the word ctl, and do not shadow quorate's own subcommands", () => {
  const answerTo = (...words: string[]): string => {
    return spawnSync(process.execPath, [join(import.meta.dirname, "main.ts"), ...words], { encoding: "utf8" }).stdout;
  };
  assert.match(answerTo("put", "--help"), /quorate ctl put /);
  assert.match(answerTo("version"), /^quorate /);
});

test("quorate ctl starts without loading rarely needed Node modules, which take as long as a request", () => {
  const tellModules = "data:text/javascript,process.on('exit', () => console.log(process.moduleLoadList.join()))";
  const words = ["--import", tellModules, join(import.meta.dirname, "main.ts"), "get", "--help"];
  const { stdout } = spawnSync(process.execPath, words, { encoding: "utf8" });
  assert.match(stdout, /NativeModule net,/);
  assert.doesNotMatch(stdout, /NativeModule (child_process|crypto|dns|http2?|inspector|readline|tls|zlib)\b/);
});
