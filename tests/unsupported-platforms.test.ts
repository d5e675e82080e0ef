/**
 * On Windows, every way of starting a member fails with an explanation and writes nothing. The tests simulate Windows
 * with a Node that reports the platform "win32".
 */
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { connect } from "@quorate/client";
import { NOT_ON_WINDOWS } from "@quorate/platform";
import { type CommandResult, libraryModule, MAIN, NODE, RunningCommand, ServerProcess } from "./harness/processes.ts";

const ROOT = join(import.meta.dirname, "..");
const AS_WINDOWS = "--import=data:text/javascript,Object.defineProperty(process,'platform',{value:'win32'})";

describe("on Windows", () => {
  const folder = mkdtempSync(join(tmpdir(), "quorate-platforms-"));
  after(() => rmSync(folder, { recursive: true }));

  function start(...args: string[]): RunningCommand {
    const env = { ...process.env, TMPDIR: folder, TEMP: folder };
    return new RunningCommand(NODE, [AS_WINDOWS, ...args], { cwd: folder, env });
  }

  async function run(...args: string[]): Promise<CommandResult> {
    const end = await start(...args).end();
    assert.deepEqual(readdirSync(folder), []);
    return end;
  }

  it("commands that run members or write their directories are refused", async () => {
    const ports = "--listen-client-urls=http://127.0.0.1:0 --listen-peer-urls=http://127.0.0.1:0";
    for (const words of [`serve ${ports} --log-outputs=log`, "cluster up --members=0", "utl snapshot restore s.db"]) {
      const { code, stderr } = await run(MAIN, ...words.split(" "));
      assert.equal(code, 1, words);
      assert.ok(stderr.endsWith(`${NOT_ON_WINDOWS}\n`), stderr);
    }
    assert.equal((await run(MAIN, "serve", "--version")).code, 0);
  });

  it("startMember and TestCluster reject", async () => {
    const program = `
      const { startMember } = await import(${JSON.stringify(libraryModule("index"))});
      const { TestCluster } = await import(${JSON.stringify(libraryModule("testing"))});
      for (const start of [startMember, TestCluster.start]) await start().catch(({ message }) => console.log(message));
      process.exit();`;
    assert.equal((await run("--input-type=module", "--eval", program)).stdout, `${NOT_ON_WINDOWS}\n`.repeat(2));
  });

  it("npm start fails in its first step, which cmd.exe can run", async () => {
    const { scripts } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));
    const [, script] = /^node ([\w/.]+) && exec node /.exec(scripts.start) ?? assert.fail(scripts.start);
    const { code, stderr } = await run(join(ROOT, script!));
    assert.deepEqual([code, stderr], [1, `quorate: ${NOT_ON_WINDOWS}\n`]);
  });

  it("a command that has lost its lock is killed by process ID, since there are no process groups", async (t) => {
    const member = await ServerProcess.quorate();
    t.after(() => member.dispose());
    const groups = 'kill -s 0 -- -$$ 2>/dev/null && echo "group: own" || echo "group: none"; exec sleep 600';
    using exec = start(MAIN, "exec", "--lock=job", `--endpoints=${member.endpoint}`, "--", "sh", "-c", groups);
    assert.equal(await exec.untilLineStartsWith("group"), "group: none");
    await using store = connect(member.endpoint);
    await store.delete((await store.getAll("job/"))[0]!.key);
    assert.notEqual((await exec.end()).code, 0);
  });
});
