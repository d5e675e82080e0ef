/** One DNS name for all members, as with a headless Service, whose first address belongs to a member that cannot serve. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "@quorate/client";
import { CertificateMaker } from "../../packages/host/src/testing/certificates.ts";
import { withCluster } from "../harness/cluster.ts";
import { NamespacedNetwork, withoutNamespaces } from "../harness/network.ts";
import { MAIN, NODE, RunningCommand, runQuorate, until } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import "./name-preload.cjs";

const NAME = "members.test:2390";
const skip = withoutNamespaces() || without("openssl");

test("the client and the commands get past a partitioned or paused member, and verify the name", {
  skip,
}, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-one-name-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const certificates = new CertificateMaker(directory);
  certificates.ca("ca");
  certificates.certificate("member", { names: "DNS:members.test" });
  const ca = join(directory, "ca.crt");
  const flags = [
    "--election-timeout=1500",
    "--listen-client-urls=http://0.0.0.0:2379,https://0.0.0.0:2390",
    `--cert-file=${directory}/member.crt`,
    `--key-file=${directory}/member.key`,
  ];
  const network = new NamespacedNetwork();
  await withCluster({ size: 3, network, flags }, async (cluster) => {
    const first = await cluster.follower();
    const others = cluster.members.filter((member) => member !== first);
    process.env.MEMBER_ADDRESSES = [first, ...others].map(({ host }) => host.address).join();
    const environment = {
      NODE_OPTIONS: `--require ${JSON.stringify(join(import.meta.dirname, "name-preload.cjs"))}`,
      ETCDCTL_ENDPOINTS: `https://${NAME}`,
      ETCDCTL_CACERT: ca,
    };
    const run = async (command: string): Promise<string> => {
      const result = await runQuorate(command.split(" "), { environment, cwd: directory });
      assert.equal(result.code, 0, `${command}: ${result.stdout}${result.stderr}`);
      return result.stdout;
    };
    // The command waits two seconds for a member, which a busy machine may exceed.
    const untilStatusShows = (line: RegExp): Promise<unknown> =>
      until(`the status shows ${line}`, async () =>
        line.test((await runQuorate(["cluster", "status"], { environment, cwd: directory })).stdout),
      );

    for (const { host } of others) network.cutBothWays(first.host, host);
    await until("the first member has no leader", async () => (await first.status()).leader === 0n);
    await using store = connect(`https://${NAME}`, { tls: { ca }, discover: false });
    await store.put("from", "the client");
    assert.equal(await run("ctl get from --print-value-only"), "the client\n");
    assert.match(await run("ctl endpoint status"), new RegExp(`^https://${NAME}, [^\\n]*\\n$`));

    await run("ctl snapshot save saved.db");
    const saved = JSON.parse(await run("utl snapshot status saved.db -w json"));
    assert.equal(saved.revision, (await store.get("from")).revision);

    await untilStatusShows(new RegExp(`^\\| (?!${first.name} )m\\d .* ${NAME} `, "m"));

    await using misled = connect(`https://${NAME}`, { tls: { ca, serverName: "elsewhere.test" } });
    await assert.rejects(misled.get("from"), { retryable: false, message: /certificate is for another name/ });

    first.pause();
    assert.equal(await run("ctl put from ctl"), "OK\n");
    await untilStatusShows(new RegExp(`^Degraded: ${first.name} at .* does not answer`, "m"));
    using proxy = new RunningCommand(NODE, [MAIN, "console"], { env: { ...process.env, ...environment } });
    await proxy.untilLineStartsWith(`Connected to ${NAME}`);
  });
});
