/** The commands take their settings from kubeadm's manifest. One node is enough for that, and for the loss of its disk. */
import assert from "node:assert/strict";
import { prepareContinuousBackup } from "./fixture/bucket.ts";
import { KUBEADM_GUIDE as GUIDE, printedIn } from "./fixture/guide.ts";
import { BUSYBOX_IMAGE } from "./fixture/images.ts";
import { initCluster, prepareNode, tagImage } from "./fixture/kubeadm.ts";
import { imageOf, kubeadmConfiguration, QUORATE, type StoreSettings } from "./fixture/kubeadm-configuration.ts";
import { valueAt } from "./fixture/member.ts";
import type { KubernetesNode } from "./fixture/node.ts";
import { withoutNodes } from "./fixture/programs.ts";
import { scenario } from "./fixture/scenario.ts";

const MANIFEST = "/etc/kubernetes/manifests/etcd.yaml";
const PROBES = "curl --fail --fail-early http://127.0.0.1:2381/{livez,readyz}";
const EXPORTED_VALUE = "rm -f moment.db; quorate backup export moment.db --to latest && quorate get k --from moment.db";

scenario("on a kubeadm node with continuous backup", { skip: withoutNodes() }, (step) => {
  let node: KubernetesNode;

  async function startMember(store: StoreSettings): Promise<void> {
    node.write("/root/kubeadm.yaml", kubeadmConfiguration(node.address, { store }));
    await node.type("kubeadm init phase etcd local --config kubeadm.yaml");
    await node.typeUntil(PROBES);
  }

  async function stopMember(): Promise<void> {
    await node.type(GUIDE.block("mv manifests/etcd.yaml"));
    await node.typeUntil("! pgrep -x etcd");
  }

  /** The kubelet restarts the member. Its probes leave one running whose files are gone. */
  async function restartMember(): Promise<void> {
    await node.type(GUIDE.inline("pkill -x etcd"));
  }

  step("the member starts with the guide's settings", async (testbed) => {
    node = await prepareNode(testbed);
    const store = await prepareContinuousBackup(node);
    await initCluster(node, { store });

    // From here on, the commands are the member's only clients.
    await node.type(GUIDE.block("pgrep"));
  });

  step("commands say on standard error what they take from the manifest", async () => {
    const earlierLog = node.logOf("etcd");
    const put = await node.run("quorate put k kept");
    assert.equal(put.stdout, "OK\n");
    assert.equal(put.stderr, `Using the endpoint and certificates in ${MANIFEST}.\n`);

    const named = await node.type(`quorate get k --endpoints=https://${node.address}:2379`);
    assert.equal(named, `k\nkept\nUsing the certificates in ${MANIFEST}.\n`);
    assert.match(await node.type("quorate cluster certificates"), /cp1/);
    assert.doesNotMatch(node.logOf("etcd").slice(earlierLog.length), /rejected connection/);
  });

  step("commands read the bucket with the manifest's credentials", async () => {
    const output = await node.typeUntil(EXPORTED_VALUE, /kept/);

    assert.match(output, /Using the endpoint, certificates and backup settings/);
    assert.match(await node.type("quorate backup list s3://backups/quorate"), /\.db/);
  });

  step("commands take nothing if endpoints and certificates are configured", async () => {
    const flags = "--endpoints=https://127.0.0.1:2379 --cacert ca.crt --cert peer.crt --key peer.key";
    const output = await node.type(`
      cd /etc/kubernetes/pki/etcd
      quorate get k ${flags}
      quorate cluster status ${flags}`);
    assert.doesNotMatch(output, /Using/);
  });

  step("commands tell another user than root why the manifest is of no use", async () => {
    const output = await node.type("setpriv --reuid=1000 quorate cluster status", 2);
    assert.match(output, /the settings of kubeadm's member cannot be used: EACCES/);
  });

  step("commands keep to a store of the user's at the default address while the member is stopped", async () => {
    await stopMember();
    const store = node.start("echo $$ >own.pid; exec quorate serve --data-dir=/tmp/own");
    await store.until("the store serves", () => store.output.includes("ready to serve client requests"));

    assert.equal(await node.type("quorate put k own; quorate get k"), "OK\nk\nown\n");
    assert.doesNotMatch(await node.type("quorate cluster status; quorate ls"), /Using/);

    await node.type("kill $(cat own.pid)");
    await store.end();
  });

  step("a rescue says how to start a stopped member that needs none", async () => {
    const refusal = await node.type("quorate cluster rescue --yes", 1);
    assert.match(refusal, /start the member here instead.*\nStart it: {2}mv \/etc\/kubernetes\/etcd\.yaml /);
  });

  step("a lost disk is restored from the bucket, by the manifest that was moved aside", async () => {
    await node.type("rm -r /var/lib/etcd");
    const output = await node.type(`quorate cluster restore ${GUIDE.inline("--to latest")} --yes`);
    assert.match(output, /Using the data directory, certificates and backup settings in \/etc\/kubernetes\/etcd\.yaml/);

    await node.type(printedIn(output, "mv "));
    await node.typeUntil(PROBES);
    assert.equal(await valueAt(node, "k"), "kept");
    assert.match(await node.type("quorate member list"), new RegExp(`cp1, https://${node.address}:2380`));
  });

  step("the control plane then starts with its objects, and runs new pods", async () => {
    await node.type(GUIDE.block("kube-scheduler.yaml manifests"));
    await node.typeUntil("kubectl -n kube-system get deployment coredns");

    await node.type(`kubectl create job trial --image ${BUSYBOX_IMAGE} -- true`);
    await node.type("kubectl wait job/trial --for condition=Complete --timeout 4m");
    await node.type(GUIDE.block("pgrep"));
  });

  step("a member that has restarted on a lost disk is restored by the command that status prints", async () => {
    await node.type("quorate put k newer");
    await node.typeUntil(EXPORTED_VALUE, /newer/);
    await stopMember();
    await node.type("rm -r /var/lib/etcd; mv /etc/kubernetes/etcd.yaml /etc/kubernetes/manifests");

    const status = await node.typeUntil(`${GUIDE.line("quorate cluster status")} || true`, /began empty/);

    // The bucket also has the history from before the first lost disk.
    const dryRun = printedIn(status, "quorate cluster restore");
    assert.match(dryRun, / --dry-run$/);
    await node.type(dryRun);

    await node.type(dryRun.replace(GUIDE.inline("--dry-run"), "--yes"));
    await node.typeUntil(PROBES);
    assert.equal(await valueAt(node, "k"), "newer");
  });

  step("a member that loses its disk while it runs is restored from the snapshot that status advises", async () => {
    await node.type("quorate put k newest");
    await node.type("rm -r /var/lib/etcd/*");

    // The member checks its files twice a second.
    const save = "quorate ctl snapshot save FILE";
    await node.typeUntil(`${GUIDE.line("quorate cluster status")} || true`, new RegExp(save));
    await node.type(save.replace("FILE", "/root/snapshot.db"));

    await node.type(`${GUIDE.line("quorate cluster restore /root/snapshot.db")} --yes`);
    await restartMember();
    await node.typeUntil(PROBES);
    assert.equal(await valueAt(node, "k"), "newest");
  });

  step("files that were moved from under a member are put back after it has restarted empty", async () => {
    await node.type("quorate put k moved");
    await node.type("mkdir /root/moved && mv /var/lib/etcd/* /root/moved");
    await restartMember();
    await node.typeUntil("ls /var/lib/etcd/member");

    await node.type(GUIDE.block("/root/moved"));
    await node.typeUntil(PROBES);
    assert.equal(await valueAt(node, "k"), "moved");
  });

  for (const imageTag of ["2.0.0", "latest"]) {
    step(`a member starts with the flags that kubeadm passes for the tag ${imageTag}`, async () => {
      await stopMember();
      await node.type("rm -r /var/lib/etcd");

      const store = { ...QUORATE, imageTag };
      await tagImage(node, imageOf(store));
      await startMember(store);
      assert.equal(node.read(MANIFEST).match(/--experimental-/g)?.length, 2);
    });
  }
});
