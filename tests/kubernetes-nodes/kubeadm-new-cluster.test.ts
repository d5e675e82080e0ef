/** Follows docs/guides/kubeadm.md with three control plane nodes that start on Quorate: an upgrade, and then each disaster. */
import assert from "node:assert/strict";
import { ApiWriter } from "./fixture/api-writer.ts";
import { KUBEADM_GUIDE as GUIDE, printedIn } from "./fixture/guide.ts";
import { BUSYBOX_IMAGE } from "./fixture/images.ts";
import { editStoredImage, initCluster, joinCluster, prepareNode, tagImage } from "./fixture/kubeadm.ts";
import { imageOf, QUORATE, QUORATE_IMAGE, type StoreSettings } from "./fixture/kubeadm-configuration.ts";
import { assertRenews, untilHealthy, untilPodRuns, valueAt } from "./fixture/member.ts";
import type { KubernetesNode } from "./fixture/node.ts";
import { withoutNodes } from "./fixture/programs.ts";
import { scenario } from "./fixture/scenario.ts";

/** The release's image under a higher tag. */
const NEXT_RELEASE: StoreSettings = { ...QUORATE, imageTag: QUORATE.imageTag!.replace(/\d+$/, "99") };

/** Starts a Job on the node, and waits until it runs. It adds its name to /root/job-starts at each start, and never finishes. */
async function startJob(node: KubernetesNode, name: string): Promise<void> {
  const container = {
    name,
    image: BUSYBOX_IMAGE,
    command: ["sh", "-c", `echo ${name} >>/host/job-starts; exec tail -F /${name}`],
    volumeMounts: [{ name: "host", mountPath: "/host" }],
  };
  const spec = {
    nodeSelector: { "kubernetes.io/hostname": node.name },
    restartPolicy: "Never",
    terminationGracePeriodSeconds: 1,
    containers: [container],
    volumes: [{ name: "host", hostPath: { path: "/root" } }],
  };
  const job = { apiVersion: "batch/v1", kind: "Job", metadata: { name }, spec: { template: { spec } } };

  await node.type(`kubectl create -f - <<<'${JSON.stringify(job)}'`);
  await node.typeUntil(`pgrep -f '^tail -F /${name}'`);
}

scenario("a new kubeadm cluster", { skip: withoutNodes() }, (step) => {
  /** The nodes that have a member. */
  const nodes: KubernetesNode[] = [];
  let first: KubernetesNode;
  let resetNode: KubernetesNode;
  let writer: ApiWriter;

  async function join(node: KubernetesNode): Promise<void> {
    await joinCluster(node, { existing: first });
    nodes.push(node);

    assert.match(await untilHealthy(node), new RegExp(`${nodes.length} voting members`));
    await writer.assertNothingLost(nodes);
  }

  step("starts on the imported image, whose member logs no error", async (testbed) => {
    first = await prepareNode(testbed);
    await initCluster(first, { store: QUORATE });
    nodes.push(first);
    writer = new ApiWriter(first);

    await untilHealthy(first);
    await writer.assertNothingLost(nodes);
    assert.match(first.logOf("etcd"), /ready to serve client requests/);
    assert.doesNotMatch(first.logOf("etcd"), /"level":"error"/);
  });

  step("two more nodes join as learners, with the same image, and are promoted", async (testbed) => {
    await join(await prepareNode(testbed));
    await join(await prepareNode(testbed));

    for (const node of nodes) await untilPodRuns(node, QUORATE_IMAGE);
  });

  step("a higher tag upgrades Quorate, and renews its certificates", async () => {
    await editStoredImage(first, NEXT_RELEASE);

    for (const node of nodes) {
      await tagImage(node, imageOf(NEXT_RELEASE));
      await assertRenews(node, GUIDE.block("kubeadm upgrade"));
      await untilPodRuns(node, imageOf(NEXT_RELEASE));
      await untilHealthy(node);
    }
    await writer.assertNothingLost(nodes);
  });

  step("a lost node is removed as status advises, and a new one joins", async (testbed) => {
    await nodes.pop()!.destroy();

    const advice = await first.typeUntil("! quorate cluster status", /cluster remove/);
    assert.match(advice, /kubeadm join --control-plane/);
    assert.doesNotMatch(advice, /cluster (replace|resize)/);

    const removal = GUIDE.line("cluster remove");
    assert.equal(printedIn(advice, "quorate cluster"), removal);

    // The node is ready beforehand, so that the join follows the removal as closely as it can.
    const replacement = await prepareNode(testbed);
    await tagImage(replacement, imageOf(NEXT_RELEASE));
    await first.type(GUIDE.block(removal).replace(removal, `${removal} --yes`));
    await join(replacement);
  });

  step("a restore on one node returns all members to a snapshot, and prints the guide's steps around it", async () => {
    await first.type("quorate put k old; quorate snapshot save /root/snapshot.db; quorate put k new");
    await startJob(first, "undone");

    const stop = GUIDE.block("pgrep");
    const restore = GUIDE.block("cluster restore");
    const start = GUIDE.block("kube-scheduler.yaml manifests");

    const plan = await first.type(`${restore} --dry-run`);
    assert.ok(stop.startsWith(printedIn(plan, "(cd ")));
    await Promise.all(nodes.map((node) => node.type(stop)));

    const output = await first.type(`${restore} --yes`);
    assert.match(output, /Done: 3 of 3 voters/);
    assert.equal(printedIn(output.slice(output.indexOf("Done:")), "(cd "), start);
    writer.forget();

    for (const node of nodes) await node.type(start);
    await untilHealthy(first);
    await writer.assertNothingLost(nodes);
    for (const node of nodes) assert.equal(await valueAt(node, "k"), "old");
  });

  step("the Job that the restore has undone is stopped, and does not run again", async () => {
    // This shows that the controller manager, the scheduler and the kubelet are all at work.
    await startJob(first, "after-restore");
    await first.typeUntil("! pgrep -f '^tail -F /undone'");

    assert.doesNotMatch(await first.type("kubectl get jobs,pods"), /undone/);
    assert.equal(first.read("/root/job-starts"), "undone\nafter-restore\n");
  });

  step("kubeadm reset removes a member", async () => {
    resetNode = nodes.pop()!;
    const output = await resetNode.type(`${GUIDE.inline("kubeadm reset")} --force`);
    assert.doesNotMatch(output, /Failed to remove etcd member/);
    await first.type(`kubectl delete node ${resetNode.name}`);

    assert.doesNotMatch(await untilHealthy(first), /cp4|cluster resize/);
    await writer.assertNothingLost(nodes);
  });

  step("after a quorum loss, the rescue that status prints works as it is typed", async () => {
    await nodes.pop()!.destroy();

    const advice = await first.typeUntil("! quorate cluster status", / {2}quorate cluster rescue/);
    const rescue = printedIn(advice, "quorate cluster rescue");
    assert.equal(rescue, GUIDE.block("cluster rescue"));

    const output = await first.type(`${rescue} --yes`);
    assert.match(output, /Done: 1 of 1 voter.*kubeadm join --control-plane/s);
    assert.doesNotMatch(output, /cluster resize/);

    // The quorum of two members is both, so the survivor has every acknowledged write.
    await untilHealthy(first);
    await writer.assertNothingLost(nodes);
    assert.equal(await valueAt(first, "k"), "old");
  });

  step("a node that was reset joins the rescued cluster, which runs new pods", async () => {
    await first.type(GUIDE.line("delete node").replace("cp3", "cp2"));
    await join(resetNode);

    await startJob(first, "after-rescue");
    assert.equal(first.read("/root/job-starts"), "undone\nafter-restore\nafter-rescue\n");
  });
});
