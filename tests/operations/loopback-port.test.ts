/** With the built-in CA, keys need a certificate on 127.0.0.1:2379 too, and commands find the member's by themselves. */
import assert from "node:assert/strict";
import { chmodSync, mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, it } from "node:test";
import { withoutNamespaces } from "../harness/network.ts";
import { MAIN, NODE, RunningCommand } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { LAST_RELEASE, release, withoutReleases } from "../upgrades/release-builder.ts";
import { expectExit, formCluster, type Machine, QUORATE, READY, withMachines } from "./simulated-machines.ts";

const QUORATE_COMMAND = `${NODE} ${MAIN}`;
const AS_NOBODY = "setpriv --reuid=65534 --regid=65534 --clear-groups";
const CURL = "curl --silent --write-out ' %{http_code}' http://127.0.0.1:2379";
const ADVICE = /needs TLS and a client certificate.* can read \/\S+, for example with sudo.*--open-loopback-port/s;

/** Starts a shell command line on the machine, far from the member's directory. */
function start({ host }: Machine, line: string): RunningCommand {
  const env = { ...process.env, ETCDCTL_COMMAND_TIMEOUT: "30s", ETCDCTL_DIAL_TIMEOUT: "30s" };
  return new RunningCommand(...host.command("sh", ["-c", `exec ${line}`]), { cwd: "/", env });
}

function shell(machine: Machine, line: string, code = 0): Promise<string> {
  return expectExit(start(machine, line), code);
}

describe("the loopback port", { skip: withoutNamespaces() || without("curl"), timeout: 300_000 }, () => {
  it("serves commands that can read the data directory, and only probes to others", (t) =>
    withMachines(t, async (machines) => {
      const [a, b] = [await machines.add(), await machines.add()];
      await formCluster([a, b]);
      // Only the data directory's own permissions are left to protect it.
      chmodSync(dirname(a.directory), 0o755);

      assert.equal(await shell(a, `${QUORATE_COMMAND} put secret hunter2`), "OK\n");
      for (const endpoint of ["localhost:2379", "http://127.0.0.1:2379", "https://127.0.0.1:2379"])
        assert.match(await shell(b, `${QUORATE_COMMAND} get secret --endpoints ${endpoint}`), /hunter2/);
      assert.match(await shell(a, `${QUORATE_COMMAND} ls`), /secret/);
      assert.match(await shell(a, `${QUORATE_COMMAND} exec --lock job -- echo ran`), /ran/);
      assert.match(await shell(a, `${QUORATE_COMMAND} cluster status`), /leads 2 voting members/);
      assert.match(await a.run("cluster invite"), /serve --join q1-/);

      using proxy = start(a, `${QUORATE_COMMAND} console`);
      await proxy.until("the console has connected", () => proxy.output.includes("Connected to 127.0.0.1:2379"));

      assert.match(await shell(a, `${AS_NOBODY} ${QUORATE_COMMAND} get secret`, 1), ADVICE);
      assert.match(await shell(a, `${AS_NOBODY} ${QUORATE_COMMAND} cluster status`, 2), /--open-loopback-port/);
      for (const path of ["/kv/secret", "/v3/kv/range", "/ui/", "/debug/vars", "/health/../kv/secret --path-as-is"])
        assert.match(await shell(a, `${CURL}${path}`), path.includes("..") ? / 404$/ : ADVICE, path);
      for (const path of ["/health", "/livez", "/readyz", "/metrics", "/version"])
        assert.match(await shell(a, `${CURL}${path}`), / 200$/, path);

      await a.run("ctl user add root:secret");
      await a.run("ctl user grant-role root root");
      await a.run("ctl auth enable");
      assert.match(await shell(a, `${QUORATE_COMMAND} get secret`, 1), /permission denied/);
      assert.match(await shell(a, `${QUORATE_COMMAND} get secret --user root:secret`), /hunter2/);
    }));

  it("does the same for a member with a DNS name, and serves everyone with --open-loopback-port", (t) =>
    withMachines(t, async (machines) => {
      const machine = await machines.add();
      for (const address of ["member.invalid", machine.address]) {
        const flags = ["--address", address, "--data-dir", join(machine.directory, address)];

        await machine.serve(flags).untilLogged(READY);
        await shell(machine, `${QUORATE_COMMAND} put secret hunter2`);
        assert.match(await shell(machine, `${CURL}/kv/secret`), ADVICE);
        await machine.kill();

        await machine.serve([...flags, "--open-loopback-port"]).untilLogged(READY);
        assert.equal(await shell(machine, `${CURL}/kv/secret`), "hunter2 200");
        assert.match(await shell(machine, `${QUORATE_COMMAND} get secret`), /hunter2/);
        await machine.kill();
      }

      // The directories of the stopped members do not mislead a command.
      await machine.serve([]).untilLogged(READY);
      assert.equal(await machine.run("put greeting hello"), "OK\n");
      assert.equal(await shell(machine, `${CURL}/kv/greeting`), "hello 200");
    }));

  it(
    "closes during a rolling upgrade from the last release, which goes on",
    { skip: withoutReleases(LAST_RELEASE) },
    (t) =>
      withMachines(t, async (machines) => {
        const all = [await machines.add(), await machines.add(), await machines.add()];
        for (const machine of all) machine.server = [NODE, release(LAST_RELEASE), "serve"];
        await formCluster(all);
        const [first] = all as [Machine];
        await first.untilStatus(/Everything is well/);

        // The command's restarts are carried out here.
        const requests = join(first.directory, "restarts");
        mkdirSync(requests);
        const restart = `until [ -e ${requests}/{name} ]; do sleep 0.1; done`;
        const roll = first.type("cluster", "roll", "--yes", "--run", restart);
        for (const left = new Set(all); left.size > 0;) {
          const next = await roll.until("it restarts a member", () =>
            [...left].find(({ address }) => roll.output.includes(`\n${address}: until`)),
          );
          await next.member.end("SIGTERM");
          next.server = QUORATE;
          next.serve();
          writeFileSync(join(requests, next.address), "");
          left.delete(next);
        }

        await expectExit(roll);
        assert.match(await shell(first, `${CURL}/kv/secret`), ADVICE);
      }),
  );
});
