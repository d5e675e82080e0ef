/** No message repeats the value of an environment variable, which may be a secret under the wrong name. */
import assert from "node:assert/strict";
import { after, describe, it } from "node:test";
import { runQuorate, ServerProcess } from "./harness/processes.ts";

const SECRET = "hunter2";
const PEM = `-----BEGIN PRIVATE KEY-----\n${SECRET}\n-----END PRIVATE KEY-----`;

const server = await ServerProcess.quorate({
  environment: { ETCD_PASWORD: SECRET, ETCD_DISCOVERY_SRV_NAME: `"${SECRET}" # x` },
});
after(() => server.dispose());

async function outputOf(words: string, environment: Record<string, string>): Promise<string> {
  const { stdout, stderr } = await runQuorate(words.split(" "), { environment });
  return stdout + stderr;
}

function assertNamedOnly(output: string, variable: string): void {
  assert.ok(output.includes(variable) && !output.includes(SECRET), output);
}

describe("a message names a variable, and does not repeat its value", () => {
  it("in a member's log", () => {
    for (const variable of ["ETCD_PASWORD", "ETCD_DISCOVERY_SRV_NAME"]) assertNamedOnly(server.log, variable);
  });

  for (const [variable, value] of Object.entries({
    ETCD_SNAPSHOT_COUNT: SECRET,
    ETCD_LISTEN_CLIENT_URLS: `http://127.0.0.1:1,${SECRET}`,
    ETCD_INITIAL_CLUSTER_STATE: SECRET,
    ETCD_LOG_LEVEL: SECRET,
    ETCD_AUTO_COMPACTION_RETENTION: SECRET,
    ETCD_TLS_MIN_VERSION: SECRET,
    ETCD_ADDRESS: `${SECRET}!`,
    ETCD_KEY_FILE: PEM,
  })) {
    it(`if a member rejects ${variable}`, async () => {
      assertNamedOnly(await outputOf("serve --print-config", { [variable]: value }), variable);
    });
  }

  for (const [words, environment] of [
    ["get k", { ETCDCTL_PASWORD: SECRET }],
    ["ls", { ETCDCTL_PASWORD: SECRET }],
    ["get k --debug", { ETCDCTL_PASSWORD: SECRET }],
    ["get k --debug", { ETCDCTL_USER: `root:${SECRET}` }],
    ["get k --debug", { ETCDCTL_AUTH_JWT_TOKEN: SECRET }],
    ["get k", { ETCDCTL_KEY: PEM }],
    ["get k", { ETCDCTL_KEY: PEM, ETCDCTL_CERT: import.meta.filename }],
    ["cluster status", { ETCDCTL_KEY: PEM, ETCDCTL_CERT: PEM }],
  ] as const) {
    it(`in "${words}" with ${Object.keys(environment).join(" and ")}`, async () => {
      const output = await outputOf(`${words} --endpoints=${server.endpoint}`, environment);
      assertNamedOnly(output, Object.keys(environment)[0]!);
    });
  }
});
