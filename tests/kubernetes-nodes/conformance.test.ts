/** Runs Kubernetes' conformance tests of sig-api-machinery that need no pulled image, on one kubeadm node with Quorate. */
import assert from "node:assert/strict";
import { initCluster, prepareNode } from "./fixture/kubeadm.ts";
import { QUORATE } from "./fixture/kubeadm-configuration.ts";
import { untilHealthy } from "./fixture/member.ts";
import type { KubernetesNode } from "./fixture/node.ts";
import { pinnedProgram, withoutNodes } from "./fixture/programs.ts";
import { scenario } from "./fixture/scenario.ts";

const E2E_TEST = pinnedProgram("e2e.test");
const GINKGO = pinnedProgram("ginkgo");
const SELECTION = "--label-filter 'sig-api-machinery && Conformance'";

/** These suites run a webhook or an API server from an image of Kubernetes' registry. */
const NEED_IMAGES = [
  "AdmissionWebhook",
  "Aggregator",
  "CustomResourceConversionWebhook",
  "CustomResourceFieldSelectors",
];

/** README.md and docs/reference/compatibility.md state these numbers. */
const TOTAL_COUNT = 95;
const PASSING_COUNT = 69;

const OUTPUT_CHARACTERS_SHOWN = 20_000;

scenario("the conformance tests of sig-api-machinery", { skip: withoutNodes(E2E_TEST, GINKGO) }, (step) => {
  let node: KubernetesNode;

  /** Resolves with the number of tests that have passed. None may fail. */
  async function runTests(flags: string): Promise<number> {
    const suite = `${E2E_TEST} -- --provider skeleton --kubeconfig /etc/kubernetes/admin.conf`;
    const { code, stdout, stderr } = await node.run(
      `${GINKGO} --no-color --silence-skips ${SELECTION} ${flags} ${suite}`,
    );
    assert.equal(code, 0, (stderr + stdout).slice(-OUTPUT_CHARACTERS_SHOWN));

    return Number(/SUCCESS! -- (\d+) Passed \| 0 Failed/.exec(stdout)?.[1]);
  }

  step("get a cluster", async (testbed) => {
    node = await prepareNode(testbed);
    // One test waits for two compactions, which would take ten minutes.
    await initCluster(node, { store: QUORATE, apiServerFlags: { "etcd-compaction-interval": "1m" } });
    await untilHealthy(node);
  });

  step(`are ${TOTAL_COUNT}`, async () => {
    assert.equal(await runTests("--dry-run"), TOTAL_COUNT);
  });

  step(`pass, as far as they need no pulled image: ${PASSING_COUNT}`, async () => {
    // Most of them only wait. Ginkgo runs those alone that are marked as serial.
    assert.equal(await runTests(`--procs 4 --skip '] (${NEED_IMAGES.join("|")}) '`), PASSING_COUNT);
  });

  step("leave a healthy member that has logged no error", async () => {
    await untilHealthy(node);
    assert.doesNotMatch(node.logOf("etcd"), /"level":"error"/);
  });
});
