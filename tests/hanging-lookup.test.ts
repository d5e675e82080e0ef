/** Members and commands exit although the resolver does not answer, as when a cluster's DNS is down. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { closeSync, constants, mkdtempSync, openSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it, type TestContext } from "node:test";
import { nullOnError } from "@quorate/platform";
import {
  freePorts,
  MAIN,
  NODE,
  RunningCommand,
  runQuorate,
  ServerProcess,
  type StartOptions,
  until,
  withoutPidNamespaces,
} from "./harness/processes.ts";
import { unless } from "./harness/programs.ts";

const PEER_URL = "http://peer-b:2380";

function withoutGlibc(): string | false {
  return unless(() => execFileSync("getconf", ["GNU_LIBC_VERSION"], { stdio: "pipe" }), "the resolver is not glibc's");
}

/** glibc reads the file HOSTALIASES before it sends a query for a name without dots. Reading a FIFO blocks. */
function hangingResolver(t: TestContext) {
  const directory = mkdtempSync(join(tmpdir(), "quorate-test-"));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const aliases = join(directory, "aliases");
  execFileSync("mkfifo", [aliases]);

  // This fails while the FIFO has no reader.
  const openAliases = () => nullOnError(() => openSync(aliases, constants.O_WRONLY | constants.O_NONBLOCK));

  return {
    environment: { HOSTALIASES: aliases },
    /** The process must be killed in a hook that was added before this call, or it would send its query. */
    async untilLookup(): Promise<void> {
      const descriptor = await until("the lookup has begun", openAliases);
      t.after(() => closeSync(descriptor));
    },
  };
}

/** Resolves with a serving member whose lookup of a learner's name hangs. */
async function memberWithLookup(t: TestContext, options: StartOptions): Promise<ServerProcess> {
  const resolver = hangingResolver(t);
  const environment = { ...options.environment, ...resolver.environment };
  const server = await ServerProcess.quorate({ ...options, environment });
  t.after(() => server.dispose());

  const add = ["member", "add", "b", "--learner", `--peer-urls=${PEER_URL}`];
  assert.equal((await runQuorate(["ctl", `--endpoints=${server.endpoint}`, ...add])).code, 0);

  await resolver.untilLookup();
  return server;
}

async function exitCodeAfter(signal: NodeJS.Signals, server: ServerProcess): Promise<number | string> {
  const ended = server.kill(signal);
  await until("the member has exited", () => server.hasExited);
  return ended;
}

describe("while a lookup hangs", { skip: withoutGlibc() }, () => {
  it("process 1 exits on SIGTERM", { skip: withoutPidNamespaces() }, async (t) => {
    const server = await memberWithLookup(t, { isProcess1: true });

    assert.equal(await exitCodeAfter("SIGTERM", server), 0, server.log);
    assert.match(server.log, /"msg":"closed etcd server"/);
  });

  it("process 1 exits on SIGTERM during its start", { skip: withoutPidNamespaces() }, async (t) => {
    const { environment, untilLookup } = hangingResolver(t);
    const ports = await freePorts();
    const flags = [`--initial-cluster=default=http://127.0.0.1:${ports.peer},b=${PEER_URL}`];
    const server = await ServerProcess.quorate({ ports, flags, environment, isProcess1: true, waitUntilReady: false });
    t.after(() => server.dispose());
    await untilLookup();

    assert.equal(await exitCodeAfter("SIGTERM", server), 0, server.log);
  });

  it("a member exits on an uncaught error", async (t) => {
    const thrower = 'process.on("SIGWINCH", () => { throw new Error("unforeseen"); })';
    const environment = { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(thrower)}` };
    const server = await memberWithLookup(t, { environment });

    assert.equal(await exitCodeAfter("SIGWINCH", server), 2, server.log);
    assert.match(server.log, /unforeseen/);
  });

  it("a command exits after its timeout", async (t) => {
    const { environment } = hangingResolver(t);
    const args = ["get", "key", "--endpoints=http://peer-b:2379", "--command-timeout=1s"];
    const command = new RunningCommand(NODE, [MAIN, ...args], { env: { ...process.env, ...environment } });
    t.after(() => {
      command.child.kill("SIGKILL");
      return command.end();
    });

    await until("the command has exited", () => command.child.exitCode !== null);
    assert.equal((await command.end()).code, 1, command.output);
    assert.match(command.output, /deadline exceeded/);
  });
});
