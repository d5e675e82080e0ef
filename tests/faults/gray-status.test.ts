/** What `quorate cluster status` and the console say about a real member that runs, but does not serve. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { type ClusterReport, diagnose } from "../../packages/health/src/index.ts";
import { type ClusterMember, type Program, THIS_PROGRAM } from "../harness/cluster.ts";
import {
  cutFromPeers,
  type Fault,
  firewalledPeerPort,
  largePacketsDropped,
  lossyLink,
  peerLink,
  stalledDisk,
  starved,
} from "../harness/gray/faults.ts";
import { Testbed, withoutTestbed } from "../harness/gray/testbed.ts";
import { runQuorate, until } from "../harness/processes.ts";
import { pathOf, without } from "../harness/programs.ts";
import { Load } from "./load.ts";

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

const CAUSES: readonly (readonly [name: string, fault: Fault, expected: RegExp])[] = [
  ["packet loss", lossyLink, /m2 .*its link to .* loses packets/],
  ["dropped large packets", largePacketsDropped, /m2 .*its link to .* drops large packets/],
  ["a closed peer port", firewalledPeerPort("all packets"), /m2 .*its peer port is closed/],
  ["a lack of CPU time", starved(1000), /m2 .*its process is short of CPU time/],
];

describe("status", { skip: withoutTestbed() }, () => {
  for (const [name, fault, expected] of CAUSES) {
    it(`names a follower with ${name}`, () =>
      Testbed.with({}, async (testbed) => {
        const { cluster } = testbed;
        await cluster.lead(cluster.members[0]!);
        await new Load(cluster, { isPinned: true, readsEverywhere: true, valueBytes: 4000 }).untilAnswered(20);

        const heal = await fault(testbed, cluster.members[1]!);
        await untilStatus(expected, cluster.members);
        await heal();
      }));
  }

  it("prints a command that moves a slow leader, if the followers may not depose it", () => {
    const program: Program = [...THIS_PROGRAM, "--feature-gates=GrayFailover=false"];
    return Testbed.with({ programs: [program, program, program] }, async (testbed) => {
      const { cluster } = testbed;
      const slow = cluster.members[0]!;
      await cluster.lead(slow);
      await new Load(cluster, { isPinned: true, readsEverywhere: true }).untilAnswered(20);

      const heal = await peerLink({ delayMs: 300 })(testbed, slow);
      const output = await untilStatus(/m1.*\n.* ctl move-leader /, cluster.members);
      const { code, stderr } = await runQuorate(/ctl move-leader .*/.exec(output)![0].split(" "));
      assert.equal(code, 0, stderr);
      assert.notEqual((await cluster.leader()).name, slow.name);
      await heal();
    });
  });

  it("and the plan of a removal agree that the cluster cannot spare a sound member", () =>
    Testbed.with({}, async (testbed) => {
      const leader = testbed.cluster.members[0]!;
      await testbed.cluster.lead(leader);
      const heal = await stalledDisk(testbed, testbed.cluster.members[1]!);
      await ctl(leader, "put", "k", "v");
      await untilStatus(/It sends its clients.*no safety margin/s, [leader]);

      const removal = await runQuorate(["cluster", "remove", "m3", "--yes", `--endpoints=${leader.clientUrl}`]);
      assert.match(removal.stdout + removal.stderr, /writes would wait for m2/);
      await ctl(leader, "put", "k", "v");
      await heal();
    }));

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
      await untilStatus(
        /m2 does not serve promptly: m1 and m3 cannot connect to it.*no safety margin/s,
        [leader],
        user,
      );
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
