/**
 * Debian's python3-etcd3gw, a client of etcd's JSON API, with everything that it offers. With QUORATE_TEST_SUBJECT=etcd the same is
 * asked of etcd itself; FAULTS_PROGRAM=etcd does that for the three members.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { CertificateMaker } from "../packages/host/src/testing/certificates.ts";
import { STABLE_LEADER, withCluster } from "./harness/cluster.ts";
import { freePorts, ServerProcess } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";
import { enableUsers } from "./harness/rpc.ts";
import { startPython } from "./harness/third-party-clients.ts";

const PYTHON = "python3-etcd3gw";
const isEtcd = process.env.QUORATE_TEST_SUBJECT === "etcd";

/** What the program prints about keys, leases, locks and watches. */
const EXPECTED = `\
put: [true, true, true]
get: [["1"], [""], []]
with metadata: [["1", "gw/a", "1"]]
by prefix: [["gw/c", ""], ["gw/b", "22"], ["gw/a", "1"]]
sorted by value: ["gw/c", "gw/a", "gw/b"]
everything: ["gw/a", "gw/b", "gw/c"]
create: [true, false]
replace: [true, false, ["3"]]
delete: [true, false]
a wrong request: ["Etcd3Exception", "etcdserver: key is not provided"]
lease: [true, 100, ["gw/leased"]]
revoked: [true, [], -1, -1]
lock: [true, false, true, false, 100]
release: [false, true, true, true]
event: ["PUT", "gw/w1", "1", null]
event: ["PUT", "gw/w1", "2", "MQ=="]
event: ["DELETE", "gw/w1", null, "Mg=="]
watch once: "seen"
a watch that sees nothing: "times out"
delete by prefix: [true, []]`.split("\n");

describe("python3-etcd3gw", { skip: without("python3-etcd3gw"), timeout: 300_000 }, () => {
  const program = "etcd3gw_calls.py";
  const version = "a version 3: true";

  describe("with one member", { skip: without("openssl") }, () => {
    const made = new CertificateMaker(mkdtempSync(join(tmpdir(), "quorate-etcd3gw-")));
    let server: ServerProcess;
    before(async () => {
      made.ca("ca");
      made.certificate("server", { names: "IP:127.0.0.1" });
      const ports = await freePorts();
      const flags = [
        `--listen-client-urls=http://127.0.0.1:${ports.client},https://127.0.0.1:${ports.client}`,
        ...[`--cert-file=${made.path("server")}`, `--key-file=${made.path("server", "key")}`],
      ];
      server = await (isEtcd ? ServerProcess.etcd({ ports, flags }) : ServerProcess.quorate({ ports, flags }));
    });
    after(async () => {
      await server.dispose();
      rmSync(made.directory, { recursive: true });
    });

    for (const scheme of ["http", "https"]) {
      it(`all client features work over ${scheme}`, async () => {
        const environment = { REQUESTS_CA_BUNDLE: made.path("ca") };
        const calls = startPython(PYTHON, program, [`${scheme}://${server.endpoint}`], environment);
        const { stdout, stderr } = await calls.end();
        assert.deepEqual(stdout.trimEnd().split("\n"), [version, "members: 1", ...EXPECTED], stderr);
      });
    }
  });

  it("all client features work as an authenticated user on a follower of a three-member cluster", () =>
    withCluster({ size: 3, flags: [STABLE_LEADER] }, async (cluster) => {
      const { clientUrl } = await cluster.follower();
      const login = await enableUsers(clientUrl);
      const { stdout, stderr } = await startPython(PYTHON, program, [clientUrl, ...login]).end();
      const refused = 'a stranger reads: ["Etcd3Exception", "etcdserver: user name is empty"]';
      assert.deepEqual(stdout.trimEnd().split("\n"), [refused, version, "members: 3", ...EXPECTED], stderr);
    }));
});
