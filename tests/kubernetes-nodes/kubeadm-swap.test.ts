/** Follows docs/guides/kubeadm.md with three control plane nodes that start on etcd: the swap, upgrades, and the way back. */
import assert from "node:assert/strict";
import { KUBERNETES_VERSION } from "../programs/table.ts";
import { ApiWriter } from "./fixture/api-writer.ts";
import { KUBEADM_GUIDE as GUIDE } from "./fixture/guide.ts";
import { EARLIER_KUBERNETES_VERSION, ETCD_IMAGE } from "./fixture/images.ts";
import { editStoredImage, initCluster, joinCluster, prepareNode } from "./fixture/kubeadm.ts";
import { IGNORED_CHECK, QUORATE, QUORATE_IMAGE } from "./fixture/kubeadm-configuration.ts";
import { assertRenews, untilHealthy, untilNodeIsReady, untilPodRuns } from "./fixture/member.ts";
import type { KubernetesNode } from "./fixture/node.ts";
import { withoutNodes } from "./fixture/programs.ts";
import { scenario } from "./fixture/scenario.ts";

const SWAP = GUIDE.block("> etcd.yaml");
const SERVER_CERTIFICATE = "/etc/kubernetes/pki/etcd/server.crt";

/**
 * Returns a script that upgrades a node with a changed manifest for its API server, as a new version of Kubernetes has.
 * Without a change, kubeadm would renew no certificate whatever the member's image.
 */
function upgradeWithChange(change: string): string {
  return `
    mkdir -p patches
    echo 'metadata: { annotations: { change: ${change} } }' >patches/kube-apiserver.yaml
    ${GUIDE.block("kubeadm upgrade")} --patches patches`;
}

scenario("a kubeadm cluster of etcd", { skip: withoutNodes() }, (step) => {
  let nodes: readonly KubernetesNode[];
  let first: KubernetesNode;
  let second: KubernetesNode;
  let writer: ApiWriter;

  async function untilAllRun(image: string): Promise<void> {
    for (const node of nodes) await untilPodRuns(node, image);
    await writer.assertNothingLost(nodes);
  }

  step("starts with three nodes", async (testbed) => {
    first = await prepareNode(testbed);
    second = await prepareNode(testbed);
    nodes = [first, second, await prepareNode(testbed)];

    await initCluster(first, { store: {}, kubernetesVersion: EARLIER_KUBERNETES_VERSION });
    for (const node of nodes.slice(1)) await joinCluster(node, { existing: first });

    writer = new ApiWriter(first);
    await untilAllRun(ETCD_IMAGE);
  });

  step("its snapshot is saved, and a restore leaves etcd's data directory alone", async () => {
    await first.type(GUIDE.line("snapshot save"));

    const refusal = await first.type("quorate cluster restore before-quorate.db --yes", 1);
    assert.match(refusal, /is the data directory of an etcd member: it was not touched/);
  });

  step("its members are swapped one at a time", async () => {
    await editStoredImage(first, QUORATE);

    for (const node of nodes) {
      await node.type(SWAP);
      await untilHealthy(node);
      await writer.untilWritten();
    }
    await untilAllRun(QUORATE_IMAGE);
  });

  step("an upgrade of Kubernetes keeps Quorate, which serves the renewed certificates", async () => {
    // kubeadm refuses an upgrade while a control plane node is not ready.
    await Promise.all(nodes.map(untilNodeIsReady));

    for (const node of nodes) {
      const upgrade = node === first ? `kubeadm upgrade apply v${KUBERNETES_VERSION} --yes` : "kubeadm upgrade node";
      await assertRenews(node, `${upgrade} --ignore-preflight-errors ${IGNORED_CHECK}`);
      await untilHealthy(node);
    }
    await untilAllRun(QUORATE_IMAGE);
  });

  step("without the stored settings, an upgrade skips the member and its certificates", async () => {
    const certificate = second.read(SERVER_CERTIFICATE);
    await editStoredImage(first, {});

    const output = await second.type(upgradeWithChange("first"));
    assert.match(output, /Skipping etcd upgrade/);
    assert.match(output, /Renewing apiserver certificate/);
    await untilPodRuns(second, QUORATE_IMAGE);
    assert.equal(second.read(SERVER_CERTIFICATE), certificate);

    await editStoredImage(first, QUORATE);
  });

  step("etcd exits on the converted directory, and the swap's step brings the member back", async () => {
    await second.type(SWAP.replace(QUORATE_IMAGE, ETCD_IMAGE));
    await second.typeUntil(`grep -E '"level":"(fatal|panic)".*[.]go:' /var/log/pods/*/etcd/*.log`);

    await second.type(SWAP);
    await untilHealthy(second);
    await writer.assertNothingLost(nodes);
  });

  step("its members go back to etcd 3.6 with all writes", async () => {
    await first.type(GUIDE.line("downgrade enable"));
    await first.typeUntil(GUIDE.line("endpoint status"), /(│ +3\.7\.\d+ │ +3\.6\.0 │.*){3}/s);

    const convert = GUIDE.block("export-etcd");
    assert.match(await first.type(convert, 1), /cannot lock directory .* it is in use/);

    for (const node of nodes) {
      await node.type(GUIDE.block("mv manifests/etcd.yaml"));
      // The guide says to repeat this until the kubelet has stopped the member.
      await node.typeUntil(convert);
      await untilHealthy(node, "etcd");
      await writer.untilWritten();
    }
    await untilAllRun(ETCD_IMAGE);
  });

  step("kubeadm then renews etcd's certificates again", async () => {
    await editStoredImage(first, {});
    await assertRenews(second, upgradeWithChange("second"));
    await untilAllRun(ETCD_IMAGE);
  });
});
