/**
 * On Windows, and on a Node that is too old, every way of starting a member fails with an explanation and writes nothing.
 * The tests simulate Windows with a Node that reports the platform "win32".
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { connect } from "@quorate/client";
import { NOT_ON_WINDOWS } from "@quorate/platform";
import { type CommandResult, libraryModule, MAIN, NODE, RunningCommand, ServerProcess } from "./harness/processes.ts";
import { olderNodes, withoutOlderNodes } from "./harness/programs.ts";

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

const withoutBuild = MAIN.endsWith(".ts") && "it needs the compiled command, which tests/run.ts names";

describe("on a Node older than 26", { skip: withoutBuild || withoutOlderNodes() }, () => {
  const folder = mkdtempSync(join(tmpdir(), "quorate-old-node-"));
  after(() => rmSync(folder, { recursive: true }));

  for (const node of olderNodes()) {
    const version = execFileSync(node, ["--version"], { encoding: "utf8" }).trim();
    const reason = `needs Node 26.9 or newer; this is ${version}\n`;
    const refusal = { code: 1, stdout: "", stderr: `quorate: ${reason}` };

    async function run(...args: string[]): Promise<CommandResult> {
      const cwd = mkdtempSync(join(folder, "work-"));
      const end = await new RunningCommand(node, args, { cwd, env: { ...process.env, TMPDIR: cwd } }).end();
      assert.deepEqual(readdirSync(cwd), []);
      return end;
    }

    it(`${version}: every command is refused with one line`, async () => {
      for (const words of ["serve", "cluster up", "utl snapshot restore s.db", "version"]) {
        assert.deepEqual(await run(MAIN, ...words.split(" ")), refusal, words);
      }
    });

    it(`${version}: npm start is refused before it installs or compiles anything`, async () => {
      const checkout = mkdtempSync(join(folder, "checkout-"));
      for (const name of ["build", "package.json"]) cpSync(join(ROOT, name), join(checkout, name), { recursive: true });

      assert.deepEqual(await run(join(checkout, "build/platform.js")), { code: 0, stdout: "", stderr: "" });
      assert.deepEqual(await run(join(checkout, "build/run.js"), "serve"), refusal);
      assert.deepEqual(readdirSync(checkout), ["build", "package.json"]);
    });

    it(`${version}: startMember and TestCluster reject`, async () => {
      const program = `
        const { startMember } = await import(${JSON.stringify(libraryModule("index"))});
        const { TestCluster } = await import(${JSON.stringify(libraryModule("testing"))});
        for (const start of [startMember, TestCluster.start]) await start().catch(({ message }) => console.log(message));
        process.exit();`;
      assert.equal((await run("--input-type=module", "--eval", program)).stdout, `a member ${reason}`.repeat(2));
    });
  }
});
