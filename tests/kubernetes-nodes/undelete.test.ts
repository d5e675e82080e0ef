/**
 * Follows docs/guides/undelete-kubernetes.md on a kubeadm node with continuous backup. An undo counts once the
 * application answers as before, from a running pod. tests/kubernetes has the rules for each kind of object.
 */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { cpSync } from "node:fs";
import { join } from "node:path";
import { prepareContinuousBackup } from "./fixture/bucket.ts";
import { Guide } from "./fixture/guide.ts";
import { BUSYBOX_IMAGE } from "./fixture/images.ts";
import { initCluster, prepareNode } from "./fixture/kubeadm.ts";
import { valueAt } from "./fixture/member.ts";
import type { KubernetesNode } from "./fixture/node.ts";
import { withoutNodes } from "./fixture/programs.ts";
import { scenario } from "./fixture/scenario.ts";
import { createVolumes } from "./fixture/volumes.ts";

const GUIDE: Guide = new Guide("undelete-kubernetes.md");
const UNDELETE_SHOP = GUIDE.block("--namespace shop --since");
/** The API server's pod mounts this directory. */
const ENCRYPTION_FILE = "/etc/kubernetes/pki/encryption.yaml";

/** Writes the API server's file. It reloads it, and encrypts from then on if the first provider does. */
function configureEncryption(node: KubernetesNode, providers: readonly object[]): void {
  const resources = [{ resources: ["secrets"], providers }];
  const configuration = { apiVersion: "apiserver.config.k8s.io/v1", kind: "EncryptionConfiguration", resources };
  node.write(ENCRYPTION_FILE, JSON.stringify(configuration));
}

scenario("an application on a kubeadm node", { skip: withoutNodes() }, (step) => {
  let node: KubernetesNode;
  let clusterIp: string;

  async function deploy(version: string): Promise<void> {
    await node.type(
      `helm upgrade --install shop ./shop -n shop --set image=${BUSYBOX_IMAGE},version=${version} --wait`,
    );
  }

  async function applySettings(color: string): Promise<void> {
    const manifest = `kubectl create configmap settings --from-literal color=${color} --dry-run=client -o yaml`;
    await node.type(`${manifest} | kubectl apply -n shop -f -`);
  }

  /** Waits until the Service's first address serves the first volume, password and settings, in this version. */
  async function untilServes(version: string): Promise<void> {
    await node.type("kubectl -n shop rollout status deployment web --timeout 4m");

    const urls = `http://${clusterIp}/{data/orders,secret/password,settings/color,variables}`;
    const expected = new RegExp(`^42 hunter2 blue ONLY_${version}=yes\n $`);
    await node.typeUntil(`curl --silent --max-time 5 --write-out ' ' ${urls}`, expected);
  }

  async function untilCompacted(): Promise<void> {
    const { stdout } = await node.run("quorate get none -w json");
    await node.typeUntil(`! quorate ctl get none --rev ${JSON.parse(stdout).header.revision}`, /has been compacted/);
  }

  /** Resolves with a second of the node's clock in which the test has changed nothing. */
  async function quietSecond(): Promise<string> {
    return (await node.type("sleep 1; date +%T; sleep 1")).trim();
  }

  step("is deployed by Helm and kubectl", async (testbed) => {
    node = await prepareNode(testbed);
    const store = await prepareContinuousBackup(node);
    configureEncryption(node, [{ identity: {} }]);

    const apiServerFlags = {
      "etcd-compaction-interval": "20s",
      "encryption-provider-config": ENCRYPTION_FILE,
      "encryption-provider-config-automatic-reload": "true",
    };
    await initCluster(node, { store, apiServerFlags });
    // A claim that has lost its volume would get the spare one.
    await createVolumes(node, 2);

    cpSync(join(import.meta.dirname, "shop"), node.path("/root/shop"), { recursive: true });
    await node.type("kubectl create namespace shop");
    await node.type("kubectl -n shop create secret generic web --from-literal password=hunter2");
    await applySettings("blue");
    await deploy("1");

    await node.type(`
      kubectl -n shop exec deployment/web -- sh -c 'printf 42 >/www/data/orders'
      kubectl -n shop create job migration --image ${BUSYBOX_IMAGE} -- true
      kubectl -n shop wait job/migration --for condition=Complete --timeout 4m`);
    clusterIp = await node.type("kubectl -n shop get service web -o jsonpath={.spec.clusterIP}");
    await untilServes("1");
  });

  step("comes back with its namespace and its data after a compaction, without its finished Job", async () => {
    // The finalizer makes the Pod take long to stop.
    await node.type(`
      volume=$(kubectl -n shop get pvc -o jsonpath='{.items[0].spec.volumeName}')
      kubectl patch pv $volume -p '{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}'
      kubectl -n shop patch $(kubectl -n shop get pods -o name | grep web) -p '{"metadata":{"finalizers":["example.com/slow"]}}'
      kubectl delete namespace shop --wait=false`);
    await node.typeUntil("kubectl -n shop get pods -o jsonpath={..deletionTimestamp} | grep .");
    assert.match(await node.type(`${UNDELETE_SHOP} --yes`, 1), /Set that policy to Retain at once/);

    await node.type(GUIDE.block("kubectl patch pv"));
    await node.type(`
      kubectl -n shop patch $(kubectl -n shop get pods -o name | grep web) -p '{"metadata":{"finalizers":null}}'
      kubectl wait namespace/shop --for delete --timeout 4m`);
    assert.doesNotMatch(await node.type("kubectl get pv"), /Delete/);
    await untilCompacted();

    const plan = await node.type(`${UNDELETE_SHOP} ${GUIDE.inline("--dry-run")}`);
    assert.ok(plan.includes(`Cluster: the API server at https://${node.address}:6443`), plan);
    assert.match(await node.type("kubectl get namespace shop", 1), /NotFound/);

    await node.type(`${UNDELETE_SHOP} --yes`);
    await untilServes("1");
    assert.doesNotMatch(await node.type("kubectl -n shop get jobs,pods"), /migration/);
  });

  step("is then upgraded and rolled back by Helm, which drops the other version's variable", async () => {
    await deploy("2");
    await untilServes("2");

    await node.type("helm rollback shop -n shop");
    await untilServes("1");
  });

  step("has its deleted Deployment printed, found in a saved history, and brought back", async () => {
    await node.type(`kubectl -n shop delete deployment web; ${GUIDE.block("snapshot save")}`);
    await untilCompacted();
    await node.typeUntil("! pgrep -f '^httpd '");

    await node.type(GUIDE.block("-w yaml"));
    assert.match(await node.type("kubectl create --dry-run=server -f web.yaml"), /deployment.apps\/web created/);

    // The cluster has written and compacted since the file was saved, so the file alone gives an incomplete plan.
    const undelete = GUIDE.block("shop/web --since 2h --kubectl");
    const refusal = await node.type(`${undelete} ${GUIDE.inline("--from history.db")} --yes`, 1);
    assert.match(refusal, /To bring back: 1 object.*history\.db ends at revision.*--allow-incomplete/s);

    await node.type(`${undelete} --from history.db ${GUIDE.inline("--allow-incomplete")} --yes`);
    await untilServes("1");

    await node.type("kubectl -n shop delete deployment web");
    await node.typeUntil("! pgrep -f '^httpd '");
    await node.type(`${undelete} --yes`);
    await untilServes("1");
  });

  step("gets a definition back with its objects", async () => {
    await node.type(`
      kubectl apply -f shop/gadgets.yaml
      kubectl wait -f shop/gadgets.yaml --for condition=Established
      kubectl -n shop create -f - <<<'{"apiVersion": "example.com/v1", "kind": "Gadget", "metadata": {"name": "one"}, "size": 7}'
      kubectl delete -f shop/gadgets.yaml`);

    await node.type(`${GUIDE.block("gadgets.example.com")} --yes`);
    assert.equal(await node.type("kubectl -n shop get gadget one -o jsonpath={.size}"), "7");
  });

  step("has a bad apply of one object reverted", async () => {
    const moment = await quietSecond();
    await applySettings("red");

    await node.type(`${GUIDE.block("revert /registry/configmaps").replace("14:05", moment)} --yes`);
    assert.equal(await node.type("kubectl -n shop get configmap settings -o jsonpath={.data.color}"), "blue");
  });

  step("has a bad deployment reverted for the whole namespace, after which deployments go on", async () => {
    const moment = await quietSecond();
    await applySettings("red");
    await deploy("bad");
    await node.type("kubectl -n shop delete service web; kubectl -n shop create configmap extra");

    await node.type(`${GUIDE.block("revert /registry/ ").replace("14:05", moment)} --yes`);
    await untilServes("1");
    assert.match(await node.type("kubectl -n shop get configmap extra", 1), /NotFound/);

    await deploy("3");
    await untilServes("3");
  });

  step("comes back from a second deletion with an encrypted Secret", async () => {
    const keys = [{ name: "first", secret: randomBytes(32).toString("base64") }];
    configureEncryption(node, [{ aescbc: { keys } }, { identity: {} }]);
    await node.typeUntil("kubectl get --raw /metrics | grep 'automatic_reloads_total.*success'");
    await node.type("kubectl -n shop get secrets -o json | kubectl replace -f -");
    assert.match(await valueAt(node, "/registry/secrets/shop/web"), /^k8s:enc:aescbc:/);

    await node.type("kubectl delete namespace shop");
    assert.match(await node.type(`${UNDELETE_SHOP} --yes`, 1), /cannot be read/);

    await node.type(`cp ${ENCRYPTION_FILE} .`);
    await node.type(`${GUIDE.block("--encryption-provider-config")} --yes`);
    await untilServes("3");
  });
});
