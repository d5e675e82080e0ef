/** Tests the status commands on an observer that cannot reach the member's client port. */
import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import { freePorts, runQuorate, ServerProcess, until } from "./harness/processes.ts";

const FLAGS = ["--unsafe-no-fsync", "--election-timeout=500"] as const;
const NAME = "o1\n\x1b[2J";

describe("a member and its observer", () => {
  let member: ServerProcess;
  let observer: ServerProcess;
  const observe = (name: string): Promise<ServerProcess> =>
    ServerProcess.quorate({ name: "o", cluster: [member], flags: [...FLAGS, "--observer", `--name=${name}`] });
  const run = (at: ServerProcess, ...args: string[]) => runQuorate([...args, `--endpoints=${at.endpoint}`]);
  const get = (at: ServerProcess, path: string) => fetch(`http://${at.endpoint}${path}`);
  const linesAtMember = async (): Promise<string> => {
    const { members } = JSON.parse(await (await get(member, "/ui/cluster.json")).text());
    return members[0].report.observers.listed.map(({ line }: { line: string }) => line).join();
  };

  before(async () => {
    const unreachable = `--advertise-client-urls=http://127.0.0.1:${(await freePorts()).client}`;
    member = await ServerProcess.quorate({ name: "m1", flags: [...FLAGS, unreachable] });
    observer = await observe(NAME);
  });
  after(() => Promise.all([member?.dispose(), observer?.dispose()]));

  it("status gets the member's report through the observer, and treats the observer's name as plain text", async () => {
    const { code, stdout } = await run(observer, "cluster", "status");
    assert.equal(code, 0, stdout);
    assert.match(stdout, /^\| m1 .* Quorate \d\S+ \| leader /m);
    assert.match(stdout, /^\| o1\\n\\x1b\[2J .* m1 .* up to date \|$/m);
    assert.match(
      stdout,
      /^Note: An observer has relayed the status of these members, which are unreachable from here: m1 /m,
    );
  });

  it("top on the member includes the observer's clients", async () => {
    await run(observer, "put", "app/k", "v");
    const { code, stdout } = await run(member, "top", "--since=1h", "--limit=20");
    assert.equal(code, 0);
    assert.match(stdout, /^quorate put .* Put +app\/\* +o1/m);
  });

  it("a stopped observer disappears from the report, while a killed one is reported as missing", async (t) => {
    const [stopped, killed] = await Promise.all([observe("stopped"), observe("killed")]);
    t.after(() => Promise.all([stopped.dispose(), killed.dispose()]));
    await Promise.all([stopped.end("SIGTERM"), killed.end("SIGKILL")]);
    await until("one line is left", async () => (await linesAtMember()).match(/open/g)?.length === 1);
    const { code, stdout } = await run(member, "cluster", "status", "-w", "json");
    const { observers, quorum } = JSON.parse(stdout);
    assert.equal(code, 1);
    assert.deepEqual(
      observers.map(({ name, condition }: Record<string, string>) => [name, condition]),
      [
        ["killed", "gone"],
        [NAME, "well"],
      ],
    );
    assert.equal(quorum.voters, 1);
    assert.match(await (await get(member, "/metrics")).text(), /^quorate_observers_fed 1$/m);
  });

  it("an observer without members is live but unhealthy, and does not report the cluster as down", async () => {
    await member.end("SIGKILL");
    await until("it has no source", async () =>
      /^quorate_observer_has_source 0$/m.test(await (await get(observer, "/metrics")).text()),
    );
    assert.equal((await get(observer, "/livez")).status, 200);
    assert.equal((await get(observer, "/health")).status, 503);
    assert.equal((await get(observer, "/readyz")).status, 503);
    const { code, stdout } = await run(observer, "cluster", "status");
    assert.equal(code, 2);
    assert.match(stdout, /^Unknown: The observer that was asked reaches 0 of 1 voting members/m);
    assert.doesNotMatch(stdout, /rescue/);
  });
});
