/**
 * The `quorate` launcher passes `nohup` and arbitrarily named environment variables on to the programs that it starts.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { dirname, join } from "node:path";
import { after, before, describe, it } from "node:test";
import { NODE, ServerProcess } from "./harness/processes.ts";
import { Etcdctl } from "./harness/third-party-clients.ts";

const ROOT = join(import.meta.dirname, "..");
const COMMAND = join(ROOT, "dist/quorate.js");
/** A command that prints "survived" only if SIGHUP is ignored. */
const SURVIVOR = ["sh", "-c", "kill -HUP $$; echo survived"] as const;

describe("through the launcher", () => {
  const pathBefore = process.env.PATH;
  let server: ServerProcess;
  let ctl: Etcdctl;

  before(async () => {
    execFileSync(process.execPath, [join(ROOT, "build/build.js")]);
    // The command finds Node on PATH.
    process.env.PATH = `${dirname(NODE)}:${pathBefore}`;
    server = await ServerProcess.quorate({ node: "nohup", main: COMMAND });
    ctl = new Etcdctl(server.endpoint, [], ["nohup", COMMAND, "ctl"]);
  });

  after(async () => {
    await ctl.stopAll();
    await server.dispose();
    process.env.PATH = pathBefore;
  });

  it("a member and a watch keep running when the terminal closes", async () => {
    const watch = ctl.start(["watch", "a", "--rev=1"]);
    await ctl.ok(["put", "a", "0"]);
    // Node resets the ignored SIGHUP, so the signal ends a command that is still starting.
    while ((await watch.line()) !== "0");

    for (const { pid } of [server, watch.child]) process.kill(pid!, "SIGHUP");
    await ctl.ok(["put", "a", "1"]);
    while ((await watch.line()) !== "1");
  });

  it("variables whose names no shell accepts reach exec's command", () => {
    const args = [
      "exec",
      `--endpoints=${server.endpoint}`,
      "--lock=v",
      "--",
      process.execPath,
      "-p",
      "process.env['spring.url']",
    ];
    const env = { ...process.env, "spring.url": "one\ntwo=2" };
    assert.equal(execFileSync(COMMAND, args, { encoding: "utf8", env }), "one\ntwo=2\n");
  });

  it("commands below exec, lock and watch are started with SIGHUP ignored", async () => {
    assert.match(await ctl.ok(["lock", "l", "--", ...SURVIVOR]), /survived/);
    const watch = ctl.start(["watch", "b", "--rev=1", "--", ...SURVIVOR]);
    await ctl.ok(["put", "b", "1"]);
    while ((await watch.line()) !== "survived");
    const args = [COMMAND, "exec", `--endpoints=${server.endpoint}`, "--lock=e", "--", ...SURVIVOR];
    assert.equal(execFileSync("nohup", args, { encoding: "utf8" }), "survived\n");
  });
});

it("a command that reads no input leaves stdin alone, because opening a pipe changes its mode for the caller too", () => {
  const guard = 'data:text/javascript,Object.defineProperty(process, "stdin", { get: () => process.exit(9) })';
  for (const words of [
    ["ctl", "version"],
    ["history", "--help"],
  ])
    execFileSync(NODE, ["--import", guard, COMMAND, ...words], { stdio: "pipe" });
});
