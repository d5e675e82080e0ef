/** What `quorate cluster status` and the console say about a real member that runs, but does not serve. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { type ClusterReport, diagnose } from "../../packages/health/src/index.ts";
import { type ClusterMember, THIS_PROGRAM } from "../harness/cluster.ts";
import { cutFromPeers, stalledDisk } from "../harness/gray/faults.ts";
import { Testbed, withoutTestbed } from "../harness/gray/testbed.ts";
import { runQuorate, until } from "../harness/processes.ts";
import { pathOf, without } from "../harness/programs.ts";

async function ctl({ clientUrl }: ClusterMember, ...words: string[]): Promise<void> {
  const { code, stderr } = await runQuorate(["ctl", `--endpoints=${clientUrl}`, ...words]);
  assert.equal(code, 0, stderr);
}

/** Resolves with the first output of status that matches. */
async function untilStatus(expected: RegExp, asked: readonly ClusterMember[], ...flags: string[]): Promise<string> {
  const endpoints = asked.map(({ clientUrl }) => clientUrl).join();
  let output = "";
  const matches = async (): Promise<boolean> => {
    output = (await runQuorate(["cluster", "status", `--endpoints=${endpoints}`, ...flags])).stdout;
    return expected.test(output);
  };
  await until(`status says ${expected}`, matches).catch(({ message }: Error) => assert.fail(`${message}\n${output}`));
  return output;
}

describe("status", { skip: withoutTestbed() }, () => {
  it("names the cause at a member that refuses logins", () =>
    Testbed.with({}, async (testbed) => {
      const leader = testbed.cluster.members[0]!;
      const sick = testbed.cluster.members[1]!;
      await testbed.cluster.lead(leader);
      await ctl(leader, "user", "add", "root:secret");
      await ctl(leader, "auth", "enable");
      const user = "--user=root:secret";

      const heal = await stalledDisk(testbed, sick);
      const hangs = /The WAL of m2 has been waiting .* It sends its clients/;
      await untilStatus(hangs, [leader], user);
      await untilStatus(hangs, [leader, sick], user);
      await untilStatus(/^Unknown: .* it is unfit.* Add another member/m, [sick], user);
      await heal();

      await cutFromPeers(testbed, sick);
      await untilStatus(/m2 does not serve promptly: m1 and m3 cannot connect to it/, [leader], user);
    }));

  it("and the console notice an etcd member that serves no reads", { skip: without("etcd") }, () =>
    Testbed.with({ programs: [THIS_PROGRAM, [pathOf("etcd")], THIS_PROGRAM] }, async (testbed) => {
      const leader = testbed.cluster.members[0]!;
      const sick = testbed.cluster.members[1]!;
      const inConsole = async (): Promise<string[]> => {
        const report = (await (await fetch(`${leader.clientUrl}/ui/cluster.json`)).json()) as ClusterReport;
        const { findings } = diagnose(report, Date.now());
        return findings.filter(({ severity }) => severity !== "note").map(({ title }) => title);
      };
      await testbed.cluster.lead(leader);
      await untilStatus(/^Everything is well/m, [leader]);
      await until("the console finds nothing", async () => (await inConsole()).length === 0);

      const heal = await stalledDisk(testbed, sick);
      await ctl(leader, "put", "k", "v");
      const failed = /m2 does not serve promptly: a test read failed/;
      await untilStatus(failed, [leader]);
      await until("the console names m2", async () => failed.test((await inConsole()).join()));
      await heal();
    }),
  );
});
