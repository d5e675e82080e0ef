/**
 * Follows docs/guides/kubernetes.md on one node. A pod writes through the Service throughout, and no acknowledged write
 * is lost. tests/kubernetes has the rollouts that need a member to fail at an exact moment.
 */
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { join } from "node:path";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { MINIO_KEYS } from "../harness/minio.ts";
import { ROOT, VERSION } from "../platforms/harness.ts";
import { startBucket } from "./fixture/bucket.ts";
import { Guide } from "./fixture/guide.ts";
import { initCluster, prepareNode, tagImage } from "./fixture/kubeadm.ts";
import { QUORATE } from "./fixture/kubeadm-configuration.ts";
import type { KubernetesNode } from "./fixture/node.ts";
import { PodWriter } from "./fixture/pod-writer.ts";
import { withoutNodes } from "./fixture/programs.ts";
import { scenario } from "./fixture/scenario.ts";
import { createVolumes } from "./fixture/volumes.ts";

const GUIDE: Guide = new Guide("kubernetes.md");
const IMAGE = `registry.example.com/quorate:${VERSION}`;
const UPGRADE = GUIDE.inline("helm upgrade quorate packaging/helm/quorate --reuse-values");
const LOSE_VOLUME = GUIDE.inline("kubectl delete --wait=false pvc/data-quorate-2 pod/quorate-2");

scenario("the Helm chart", { skip: withoutNodes() }, (step) => {
  let node: KubernetesNode;
  let writer: PodWriter;
  const knownMemberIds: Set<string> = new Set();

  /** Waits until `count` pods are up to date and vote. Only those with the ordinals in `added` may be new members. */
  async function assertMembers(count: number, added: readonly number[]): Promise<void> {
    await node.type("kubectl rollout status statefulset quorate --timeout 4m");
    await node.typeUntil("kubectl get statefulset quorate -o jsonpath={.status.replicas}", new RegExp(`^${count}$`));
    await node.typeUntil(GUIDE.line("cluster status"), new RegExp(`${count} voting members`));

    const list = await node.type("kubectl exec quorate-0 -- quorate ctl member list");
    const members = [...list.matchAll(/^(\w+), started, quorate-(\d)/gm)];
    const fresh = members.filter(([, id]) => !knownMemberIds.has(id!));
    assert.deepEqual(fresh.map(([, , ordinal]) => Number(ordinal)).sort(), added);

    for (const [, id] of members) knownMemberIds.add(id!);
    await writer.assertNothingLost();
  }

  function uidOf(pod: string): Promise<string> {
    return node.type(`kubectl get pod ${pod} -o jsonpath={.metadata.uid}`);
  }

  /** Runs a script, and waits until the pod has a successor. */
  async function replacePod(pod: string, script: string): Promise<void> {
    const old = await uidOf(pod);
    await node.type(script);
    await node.typeUntil(`kubectl get pod ${pod} -o jsonpath={.metadata.uid} | grep -v ${old}`);
  }

  step("forms a cluster of three, which a pod with a certificate reaches by the Service's name", async (testbed) => {
    node = await prepareNode(testbed);
    await tagImage(node, IMAGE);
    await initCluster(node, { store: QUORATE });
    await createVolumes(node, 9);
    cpSync(join(ROOT, "packaging/helm"), node.path("/root/packaging/helm"), { recursive: true });

    await node.type(GUIDE.line("helm install"));
    await node.type("kubectl rollout status statefulset quorate --timeout 4m");
    assert.match(await node.type(GUIDE.line("cluster status")), /3 voting members/);

    await node.type(GUIDE.block("cluster client"));
    writer = await PodWriter.start(node, { endpoint: GUIDE.inline("https://quorate:2379"), secret: "app-quorate" });
    await assertMembers(3, [0, 1, 2]);
  });

  step("replaces a member whose volume is lost", async () => {
    await replacePod("quorate-2", LOSE_VOLUME);
    await assertMembers(3, [2]);
  });

  step("grows to five by Helm", async () => {
    await node.type(GUIDE.block("replicas=5"));
    await assertMembers(5, [3, 4]);
  });

  step("shrinks to three by kubectl, and keeps the volumes", async () => {
    await node.type("kubectl scale statefulset quorate --replicas 3");
    await assertMembers(3, []);
    await node.type("kubectl get pvc data-quorate-3 data-quorate-4");
  });

  step("restarts its members for the values of encrypted backups, and makes one", async () => {
    const variables = { ...MINIO_KEYS, ...(await startBucket(node)) };
    const literals = Object.entries(variables).map(([name, value]) => `--from-literal ${name}=${value}`);
    await node.type(`kubectl create secret generic s3-keys ${literals.join(" ")}`);

    const recipients = await Promise.all([1, 2].map(() => generateX25519Identity().then(identityToRecipient)));
    node.write("/root/backups.yaml", GUIDE.block("ETCD_BACKUP_TO").replace("age1… age1…", recipients.join(" ")));
    await replacePod("quorate-0", `${UPGRADE} -f backups.yaml`);

    await assertMembers(3, []);
    await node.typeUntil("kubectl exec quorate-0 -- quorate backup list", /\.db\.age/);
  });

  step("is rolled back from an image that does not start, which affects one pod", async () => {
    const untouched = await uidOf("quorate-1");
    await replacePod("quorate-2", `${UPGRADE} --set image=${IMAGE}-missing,imagePullPolicy=Never`);
    await writer.assertNothingLost();

    await replacePod("quorate-2", GUIDE.inline("helm rollback quorate"));
    await assertMembers(3, []);
    assert.equal(await uidOf("quorate-1"), untouched);
  });

  step("keeps a terminating member serving while another is down, until SIGINT", async () => {
    // On a cordoned node, the deleted pod's successor stays pending.
    await node.type(`kubectl cordon ${node.name}`);
    await node.type(GUIDE.inline("kubectl delete pod quorate-0"));

    await node.type("kubectl delete pod quorate-2 --wait=false");
    await node.typeUntil("kubectl logs quorate-2", /this member delays its stop.*quorate-0/);
    await writer.assertNothingLost();

    await replacePod("quorate-2", GUIDE.inline("kubectl exec quorate-2 -- sh -c 'kill -INT $(pidof quorate)'"));
    await node.type(`kubectl uncordon ${node.name}`);
    await assertMembers(3, []);
  });

  step("waits when most volumes are lost, and resumes after a rescue", async () => {
    // A rescue may lose writes that only the other members had. After a linearizable read, the survivor has all.
    await writer.pause();
    await node.type("kubectl exec quorate-2 -- quorate ctl get none");

    await node.type(`
      kubectl scale statefulset quorate --replicas 0
      kubectl wait --for delete --timeout 4m pod/quorate-{0,1,2}
      kubectl delete pvc data-quorate-{0,1}
      kubectl scale statefulset quorate --replicas 3`);
    for (const pod of ["quorate-0", "quorate-1"])
      await node.typeUntil(`kubectl logs ${pod}`, /waits to become a member/);
    await node.typeUntil("kubectl get pod quorate-2 -o jsonpath={..started}", /true/);

    await node.type(GUIDE.block("rescue --dry-run"));
    await node.type(GUIDE.inline("kubectl exec quorate-2 -- quorate cluster rescue --yes"));
    await writer.resume();
    await assertMembers(3, [0, 1, 2]);
  });

  step("runs a single member for clients without certificates, next to the other cluster", async () => {
    const install = GUIDE.line("helm install").replace("install quorate", "install plain");
    await node.type(`${install} ${GUIDE.inline("--set clients.tls=false")} --set replicas=1 --wait`);

    const count = "quorate ctl get '' --prefix --count-only -w fields --endpoints http://plain-quorate:2379";
    await node.typeUntil(`kubectl exec writer -- ${count}`, /"Count" : 0/);
  });
});
