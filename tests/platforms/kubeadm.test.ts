/**
 * Follows docs/guides/kubeadm.md with the real kubeadm, etcd and kube-apiserver, and the release's image.
 *
 * There is no kubelet or container runtime (kubeadm-node.ts), so kubeadm runs phase by phase. These phases do not run:
 * preflight with its image pulls, those that configure or wait for the kubelet, the add-ons, and the node's cleanup.
 */
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { connect } from "node:tls";
import { parse, stringify } from "yaml";
import { IMAGE_FILE } from "../../packaging/image.ts";
import { HOW_TO_INSTALL } from "../../packaging/tools.ts";
import { MINIO_KEYS, type Minio, startMinio } from "../harness/minio.ts";
import { NamespacedNetwork } from "../harness/network.ts";
import { sleep, until } from "../harness/processes.ts";
import { ROOT, VERSION, withoutTools } from "./harness.ts";
import { KubeadmNode, PROGRAMS } from "./kubeadm-node.ts";
import { IMAGE_REPOSITORY, KUBEADM_TAG, unpackedImage, withoutRunc } from "./runc.ts";

const GUIDE = readFileSync(join(ROOT, "docs/guides/kubeadm.md"), "utf8");
const BLOCKS = [...GUIDE.matchAll(/^( *)```\w+\n(.*?)^ *```$/gms)].map(([, indent, text]) =>
  text!.replaceAll(new RegExp(`^${indent}`, "gm"), ""),
);
/** Returns the guide's block that contains `text`. */
const block = (text: string): string => BLOCKS.find((each) => each.includes(text)) ?? assert.fail(`no block: ${text}`);

interface EtcdSettings {
  readonly imageRepository?: string;
  readonly imageTag?: string;
  readonly extraEnvs?: readonly { readonly name: string; readonly value: string }[];
}
const QUORATE: EtcdSettings = parse(block("imageRepository")).etcd.local;
const QUORATE_IMAGE = `${QUORATE.imageRepository}/etcd:${QUORATE.imageTag}`;
const ETCD_IMAGE = "registry.k8s.io/etcd:3.6.5-0";
const CONFIG_MAPS = "/api/v1/namespaces/default/configmaps";
const KUBECONFIG = "export KUBECONFIG=/etc/kubernetes/admin.conf\n";
const MANIFEST = "/etc/kubernetes/manifests/etcd.yaml";
const API_VERSION = "kubeadm.k8s.io/v1beta4";

const missing = Object.values(PROGRAMS).find((path) => !existsSync(path));
const skip =
  withoutRunc() || withoutTools("ip", "curl") || (missing !== undefined && `${missing} is missing; ${HOW_TO_INSTALL}`);
const TIMEOUT_MS = 900_000;

class Cluster {
  readonly nodes: KubeadmNode[] = [];
  #directory: string | undefined;
  #network: NamespacedNetwork | undefined;
  #minio: Minio | undefined;
  readonly #acknowledged: string[] = [];
  #writer: Promise<void> | undefined;
  #isStopping = false;

  get first(): KubeadmNode {
    return this.nodes[0]!;
  }

  async addNode(): Promise<KubeadmNode> {
    unpackedImage();
    const name = `cp${this.nodes.length + 1}`;
    const node = new KubeadmNode(name, this.#pathOf(name), await this.#addHost(), this.nodes[0]);
    this.nodes.push(node);
    return node;
  }

  /** Starts an S3 server with the bucket "vault", and resolves with its URL. */
  async addBucket(): Promise<string> {
    this.#minio = await startMinio(this.#pathOf("minio"), {}, await this.#addHost());
    return this.#minio.environment.AWS_ENDPOINT_URL!;
  }

  #pathOf(name: string): string {
    this.#directory ??= mkdtempSync(join(tmpdir(), "quorate-kubeadm-"));
    return join(this.#directory, name);
  }

  #addHost(): ReturnType<NamespacedNetwork["addHost"]> {
    this.#network ??= new NamespacedNetwork();
    return this.#network.addHost();
  }

  /** Makes the first node with the phases of `kubeadm init`, and starts to write through its API server. */
  async init(image: EtcdSettings): Promise<void> {
    const node = await this.addNode();
    await initPhases(node, image, ["certs all", "kubeconfig all", "etcd local"]);
    await node.untilReady("etcd");
    await initPhases(node, image, ["control-plane all"]);
    await node.untilReady("kube-apiserver");
    await initPhases(node, image, ["upload-config all", "bootstrap-token"]);
    this.#writer = this.#write();
  }

  /** Adds a node with the phases of `kubeadm join --control-plane`, after copying the CAs by hand. */
  async join(): Promise<string> {
    const node = await this.addNode();
    const cas = ["ca", "front-proxy-ca", "etcd/ca"].flatMap((name) => [`${name}.crt`, `${name}.key`]);
    for (const path of [...cas, "sa.key", "sa.pub"].map((name) => `/etc/kubernetes/pki/${name}`)) {
      cpSync(this.first.path(path), node.path(path));
    }
    cpSync(this.first.path("/etc/kubernetes/admin.conf"), node.path("/root/discovery.conf"));
    const config = {
      apiVersion: API_VERSION,
      kind: "JoinConfiguration",
      discovery: { file: { kubeConfigPath: "/root/discovery.conf" } },
      controlPlane: { localAPIEndpoint: { advertiseAddress: node.address } },
    };
    writeFileSync(node.path("/root/join.yaml"), stringify(config));
    const phases = ["control-plane-prepare all", "etcd-join"];
    const output = await type(
      node,
      phases.map((each) => `kubeadm join phase ${each} --config join.yaml -v1`).join("\n"),
    );
    await node.untilReady("etcd");
    return output;
  }

  /** Runs a script of the guide in which `kubectl edit` changes the stored image settings to these. */
  async editConfiguration(script: string, image: EtcdSettings): Promise<void> {
    const lines = Object.entries(image).map(([key, value]) => `\\n        ${key}: ${value}`);
    const edits = `/^        image(Repository|Tag):/d\ns|dataDir: /var/lib/etcd|&${lines.join("")}|\n`;
    writeFileSync(this.first.path("/root/edit.sed"), edits);
    assert.match(await type(this.first, `export KUBE_EDITOR="sed -i -E -f /root/edit.sed"\n${script}`), /edited/);
  }

  /** Waits as the guide says, and until the API server writes again. Resolves with the status. */
  async untilHealthy(node: KubeadmNode): Promise<string> {
    await node.untilReady("etcd");
    const status = await typeUntil(node, block("cluster status"));
    const count = this.#acknowledged.length + 5;
    await until("writes go on", () => this.#acknowledged.length >= count, 180_000);
    return status;
  }

  /** Asks each member, because the API server might answer from its cache. */
  async assertNothingLost(nodes: readonly KubeadmNode[] = this.nodes): Promise<void> {
    const keys = this.#acknowledged.map((name) => `/registry/configmaps/default/${name}`);
    for (const node of nodes) {
      const stored = (await type(node, "quorate ctl get /registry/configmaps/ --prefix --keys-only")).split("\n");
      const lost = keys.filter((key) => !stored.includes(key));
      assert.deepEqual(lost, []);
    }
  }

  async dispose(): Promise<void> {
    this.#isStopping = true;
    await this.#writer;
    await Promise.all(this.nodes.map((node) => node.stop()));
    await this.#minio?.process.stop();
    this.#network?.dispose();
    if (this.#directory !== undefined) rmSync(this.#directory, { recursive: true });
  }

  async #write(): Promise<void> {
    for (let count = 0; !this.#isStopping; count++) {
      const name = `write-${count}`;
      const response = await this.first.call("POST", CONFIG_MAPS, { metadata: { name } }).catch(() => null);
      if (response?.status === 201) this.#acknowledged.push(name);
      await sleep(200);
    }
  }
}

/** Runs a script with an administrator's kubeconfig, and resolves with its output. It must succeed. */
async function type(node: KubeadmNode, script: string): Promise<string> {
  const { code, stdout, stderr } = await node.run(KUBECONFIG + script);
  assert.equal(code, 0, `${node.name}: ${script}\n${stdout}${stderr}`);
  return stdout + stderr;
}

/** Resolves with the value of a key, which `quorate` reads without any flags. */
async function valueAt(node: KubeadmNode, key: string): Promise<string> {
  const { code, stdout, stderr } = await node.run(`quorate get --raw ${key}`);
  assert.equal(code, 0, stderr);
  return stdout;
}

/** Returns the command in a command's output that begins like this. */
function printedIn(output: string, beginning: string): string {
  const start = output.indexOf(`  ${beginning}`);
  assert.ok(start >= 0, `${beginning} is not in:\n${output}`);
  return output.slice(start).split("\n")[0]!.trim();
}

/** Repeats a script until it succeeds with an output that `isDone` accepts. */
async function typeUntil(node: KubeadmNode, script: string, isDone = (_: string) => true): Promise<string> {
  let last = "";
  const attempt = async (): Promise<boolean> => {
    const { code, stdout, stderr } = await node.run(KUBECONFIG + script);
    last = stdout + stderr;
    return code === 0 && isDone(last);
  };
  await until("it succeeds", attempt, 120_000).catch(() => assert.fail(`${node.name}: ${script}\n${last}`));
  return last;
}

function initPhases(node: KubeadmNode, image: EtcdSettings, phases: readonly string[]): Promise<string> {
  const documents = [
    { kind: "InitConfiguration", localAPIEndpoint: { advertiseAddress: node.address } },
    {
      kind: "ClusterConfiguration",
      kubernetesVersion: "v1.34.2",
      controlPlaneEndpoint: `${node.address}:6443`,
      etcd: { local: image },
    },
  ];
  const text = documents.map((each) => stringify({ apiVersion: API_VERSION, ...each })).join("---\n");
  writeFileSync(node.path("/root/kubeadm.yaml"), text);
  return type(node, phases.map((each) => `kubeadm init phase ${each} --config kubeadm.yaml`).join("\n"));
}

/** Runs the phases of `kubeadm upgrade apply` that rewrite the manifests and store the new version. */
function upgradeApply(node: KubeadmNode, kubernetesVersion: string): Promise<string> {
  const config = { apiVersion: API_VERSION, kind: "UpgradeConfiguration", apply: { kubernetesVersion } };
  writeFileSync(node.path("/root/upgrade.yaml"), stringify(config));
  const phases = ["control-plane", "upload-config kubeadm"];
  return type(node, phases.map((each) => `kubeadm upgrade apply phase ${each} --config upgrade.yaml`).join("\n"));
}

async function imageOn(node: KubeadmNode): Promise<string> {
  return (await node.untilReady("etcd")).manifest.spec.containers[0].image;
}

/** Returns the serial numbers of the certificates that the member presents to clients and to peers. */
function servedSerials(node: KubeadmNode): Promise<string[]> {
  const [ca, cert, key] = ["ca.crt", "peer.crt", "peer.key"].map((name) => pkiFile(node, name));
  const serialAt = async (port: number): Promise<string> => {
    const socket = connect({ host: node.address, port, ca, cert, key });
    await once(socket, "secureConnect");
    const { serialNumber } = socket.getPeerX509Certificate()!;
    socket.destroy();
    return serialNumber;
  };
  return Promise.all([2379, 2380].map(serialAt));
}

function pkiFile(node: KubeadmNode, name: string): Buffer {
  return readFileSync(node.path(`/etc/kubernetes/pki/etcd/${name}`));
}

/** Asserts that `upgrade` renews both certificates, and that the member then presents them. */
async function assertRenews(node: KubeadmNode, upgrade: () => Promise<unknown>): Promise<void> {
  const old = await servedSerials(node);
  await upgrade();
  await node.untilReady("etcd");
  const renewed = ["server.crt", "peer.crt"].map((name) => new X509Certificate(pkiFile(node, name)).serialNumber);
  assert.ok(renewed.every((serial) => !old.includes(serial)));
  await until("the new certificates are served", async () => `${await servedSerials(node)}` === `${renewed}`);
}

test("the guide's tag has the form of the release's", () => {
  assert.equal(QUORATE.imageTag!.replace(/[\d.]+$/, `.${VERSION}`), KUBEADM_TAG);
});

test("the guide imports the release's archive, and gives its image the name that kubeadm asks for", () => {
  const [importing, tagging] = block("ctr -n").split("\n");
  assert.ok(importing!.endsWith(` ${IMAGE_FILE}`));
  assert.ok(tagging!.endsWith(` ${IMAGE_REPOSITORY}/etcd:${KUBEADM_TAG} ${QUORATE_IMAGE}`));
});

for (const imageTag of ["1.3.0", "latest"]) {
  test(`a member starts with the flags that kubeadm passes for the tag ${imageTag}`, {
    skip,
    timeout: TIMEOUT_MS,
  }, async (t) => {
    const cluster = new Cluster();
    t.after(() => cluster.dispose());
    const node = await cluster.addNode();
    await initPhases(node, { ...QUORATE, imageTag }, ["certs all", "etcd local"]);
    const { manifest } = await node.untilReady("etcd");
    assert.equal(manifest.spec.containers[0].command.filter((each) => each.startsWith("--experimental-")).length, 2);
  });
}

describe("a new cluster", { skip, timeout: TIMEOUT_MS }, () => {
  const cluster = new Cluster();
  before(() => cluster.init(QUORATE), { timeout: TIMEOUT_MS });
  after(() => cluster.dispose(), { timeout: TIMEOUT_MS });

  test("the first member serves the API server, and logs no error", async () => {
    await cluster.untilHealthy(cluster.first);
    const { process } = await cluster.first.untilReady("etcd");
    assert.doesNotMatch(process!.log, /"level":"error"/);
  });

  test("two more nodes join as learners, with the same image, and are promoted", async () => {
    for (let count = 0; count < 2; count++) assert.match(await cluster.join(), /learner was promoted/);
    for (const node of cluster.nodes) assert.equal(await imageOn(node), QUORATE_IMAGE);
    await cluster.untilHealthy(cluster.first);
  });

  test("a higher tag upgrades Quorate, and renews its certificates", async () => {
    const imageTag = QUORATE.imageTag!.replace(/\d+$/, "99");
    await cluster.editConfiguration(block("edit configmap"), { ...QUORATE, imageTag });
    for (const node of cluster.nodes) {
      await assertRenews(node, () => type(node, block("kubeadm upgrade")));
      assert.equal(await imageOn(node), `${QUORATE.imageRepository}/etcd:${imageTag}`);
      await cluster.untilHealthy(node);
    }
    await cluster.assertNothingLost();
  });

  test("a lost node is removed as status advises, and a new one joins", async () => {
    const [first, , third] = cluster.nodes;
    await third!.stop();

    const advice = await typeUntil(first!, "! quorate cluster status", (text) => text.includes("cluster remove"));
    assert.match(advice, /kubeadm join --control-plane/);
    assert.doesNotMatch(advice, /cluster (replace|resize)/);

    const [removal, deletion] = block("cluster remove").split("\n");
    assert.equal(printedIn(advice, "quorate cluster"), removal);
    await type(first!, `${removal} --yes\n${deletion}`);
    // The pod garbage collector does this in a real cluster.
    await type(first!, "kubectl -n kube-system delete pod etcd-cp3 --force");
    // Without a configured address, kubeadm wants a default route. No host has this gateway's address.
    await type(first!, `/usr/sbin/ip route add default via ${first!.address.replace(/\d+$/, "253")}`);

    assert.match(
      await type(first!, block("--print-join-command")),
      /^kubeadm join .* --control-plane --certificate-key [\da-f]{64}$/m,
    );
    assert.match(await cluster.join(), /learner was promoted/);
    await cluster.untilHealthy(first!);
  });

  test("kubeadm reset removes a member", async () => {
    const [first, second, , fourth] = cluster.nodes;
    assert.doesNotMatch(await type(fourth!, "kubeadm reset phase remove-etcd-member"), /Failed/);

    const status = await cluster.untilHealthy(first!);
    assert.doesNotMatch(status, /cp4|cluster resize/);
    await cluster.assertNothingLost([first!, second!]);
  });

  test("a restore on one node returns all members to a snapshot, and prints the guide's steps around it", async () => {
    const nodes = cluster.nodes.slice(0, 2);
    const restore = block("cluster restore").trim();
    await type(cluster.first, "quorate put k old\nquorate snapshot save /root/snapshot.db\nquorate put k new");

    const plan = await type(cluster.first, `${restore} --dry-run`);
    assert.ok(block("pgrep").startsWith(printedIn(plan, "(cd ")));
    for (const node of nodes) await type(node, block("pgrep"));

    const output = await type(cluster.first, `${restore} --yes`);
    assert.match(output, /Done: 2 of 2 voters/);
    const start = block("kube-scheduler.yaml manifests");
    assert.ok(output.includes(start), output);
    for (const node of nodes) await type(node, start);

    await cluster.untilHealthy(cluster.first);
    assert.equal(await valueAt(nodes[1]!, "k"), "old");
  });

  test("after a quorum loss, the rescue that status prints works as it is typed", async () => {
    await cluster.nodes[1]!.stop();
    const advice = await typeUntil(cluster.first, "! quorate cluster status", (text) =>
      text.includes("  quorate cluster rescue"),
    );
    const rescue = printedIn(advice, "quorate cluster rescue");
    assert.equal(`${rescue}\n`, block("cluster rescue"));

    const output = await type(cluster.first, `${rescue} --yes`);
    assert.match(output, /Done: 1 of 1 voter.*kubeadm join --control-plane/s);
    assert.doesNotMatch(output, /cluster resize/);
    await cluster.untilHealthy(cluster.first);
    assert.equal(await valueAt(cluster.first, "k"), "old");
  });
});

describe("the commands on a node with continuous backup", {
  skip: skip || withoutTools("minio"),
  timeout: TIMEOUT_MS,
}, () => {
  const cluster = new Cluster();
  let node: KubeadmNode;
  before(
    async () => {
      const guides: EtcdSettings = parse(block("extraEnvs").replace("s3://backups/", "s3://vault/")).etcd.local;
      const extraEnvs = [...guides.extraEnvs!, { name: "AWS_ENDPOINT_URL", value: await cluster.addBucket() }];
      node = await cluster.addNode();
      await initPhases(node, QUORATE, ["certs all"]);

      const keys = Object.entries(MINIO_KEYS).map(([name, value]) => `${name.toLowerCase()} = ${value}\n`);
      writeFileSync(node.path("/etc/kubernetes/pki/etcd/aws-credentials"), `[default]\n${keys.join("")}`);
      await initPhases(node, { ...QUORATE, extraEnvs }, ["etcd local"]);
      await node.untilReady("etcd");
    },
    { timeout: TIMEOUT_MS },
  );
  after(() => cluster.dispose(), { timeout: TIMEOUT_MS });

  test("say on standard error what they take from the manifest", async () => {
    const put = await node.run("quorate put k kept");
    assert.equal(put.stdout, "OK\n");
    assert.equal(put.stderr, `Using the endpoint and certificates in ${MANIFEST}.\n`);

    const named = await type(node, `quorate get k --endpoints=https://${node.address}:2379`);
    assert.equal(named, `k\nkept\nUsing the certificates in ${MANIFEST}.\n`);
    assert.match(await type(node, "quorate cluster certificates"), /cp1/);
    assert.doesNotMatch((await node.untilReady("etcd")).process!.log, /rejected connection/);
  });

  test("read the bucket with the manifest's credentials", async () => {
    const exporting = "rm -f moment.db; quorate backup export moment.db --to latest && quorate get k --from moment.db";
    const output = await typeUntil(node, exporting, (text) => text.includes("kept"));
    assert.match(output, /Using the endpoint, certificates and backup settings/);
    assert.match(await type(node, "quorate backup list s3://vault/quorate"), /\.db/);
  });

  test("take nothing if endpoints and certificates are configured", async () => {
    const flags = "--endpoints=https://127.0.0.1:2379 --cacert ca.crt --cert peer.crt --key peer.key";
    const output = await type(
      node,
      `cd /etc/kubernetes/pki/etcd\nquorate get k ${flags}\nquorate cluster status ${flags}`,
    );
    assert.doesNotMatch(output, /Using/);
  });

  test("tell another user than root why the manifest is of no use", async () => {
    const { code, stderr } = await node.run("setpriv --reuid=1000 quorate cluster status");
    assert.equal(code, 2);
    assert.match(stderr, /the settings of kubeadm's member cannot be used: EACCES/);
  });

  test("keep to a store of the user's at the default address while the member is stopped", async (t) => {
    await type(node, block("mv manifests/etcd.yaml"));
    await node.untilStopped("etcd");

    const store = node.start("quorate", "serve", "--data-dir=/tmp/own");
    t.after(() => store.stop());
    await until("the store serves", () => store.output.includes("ready to serve client requests"));
    assert.equal(await type(node, "quorate put k own\nquorate get k"), "OK\nk\nown\n");
    assert.doesNotMatch(await type(node, "quorate cluster status\nquorate ls"), /Using/);
  });

  test("say how to start a stopped member that needs no rescue", async () => {
    const { code, stderr } = await node.run("quorate cluster rescue --yes");
    assert.equal(code, 1);
    assert.match(stderr, /start the member here instead.*\nStart it: {2}mv \/etc\/kubernetes\/etcd\.yaml /);
  });

  test("restore a lost disk from the bucket, by the manifest that was moved aside", async () => {
    rmSync(node.path("/var/lib/etcd"), { recursive: true });
    const output = await type(node, "quorate cluster restore --to latest --yes");
    assert.match(output, /Using the data directory, certificates and backup settings in \/etc\/kubernetes\/etcd\.yaml/);

    await type(node, printedIn(output, "mv "));
    await node.untilReady("etcd");
    assert.equal(await valueAt(node, "k"), "kept");
    assert.match(await type(node, "quorate member list"), new RegExp(`cp1, https://${node.address}:2380`));
  });
});

describe("a running cluster of etcd", { skip, timeout: TIMEOUT_MS }, () => {
  const cluster = new Cluster();
  before(
    async () => {
      await cluster.init({});
      await cluster.join();
      await cluster.join();
    },
    { timeout: TIMEOUT_MS },
  );
  after(() => cluster.dispose(), { timeout: TIMEOUT_MS });

  test("a restore leaves etcd's data directory alone", async () => {
    const { code, stderr } = await cluster.first.run("quorate snapshot save s.db\nquorate cluster restore s.db --yes");
    assert.equal(code, 1);
    assert.match(stderr, /is the data directory of an etcd member: it was not touched/);
  });

  test("its members are swapped one at a time", async () => {
    assert.equal(await imageOn(cluster.first), ETCD_IMAGE);
    await cluster.editConfiguration(block("edit configmap"), QUORATE);
    for (const node of cluster.nodes) {
      await type(node, block("> etcd.yaml"));
      await cluster.untilHealthy(node);
      assert.equal(await imageOn(node), QUORATE_IMAGE);
    }
    await cluster.assertNothingLost();
  });

  test("an upgrade of Kubernetes keeps Quorate, which serves the renewed certificates", async () => {
    for (const node of cluster.nodes) {
      await assertRenews(node, () =>
        node === cluster.first ? upgradeApply(node, "v1.34.3") : type(node, block("kubeadm upgrade")),
      );
      assert.equal(await imageOn(node), QUORATE_IMAGE);
      await cluster.untilHealthy(node);
    }
    await cluster.assertNothingLost();
  });

  test("without the stored settings, an upgrade skips the member and its certificates", async () => {
    const node = cluster.nodes[1]!;
    const certificate = pkiFile(node, "server.crt");
    await cluster.editConfiguration(block("edit configmap"), {});
    assert.match(await upgradeApply(node, "v1.34.4"), /Skipping etcd upgrade/);
    assert.equal(await imageOn(node), QUORATE_IMAGE);
    assert.deepEqual(pkiFile(node, "server.crt"), certificate);
    await cluster.editConfiguration(block("edit configmap"), QUORATE);
  });

  test("etcd exits on the converted directory, and the swap's step brings the member back", async () => {
    const node = cluster.nodes[1]!;
    await type(node, block("> etcd.yaml").replace(QUORATE_IMAGE, ETCD_IMAGE));
    await assert.rejects(node.untilReady("etcd"), /etcd has exited/);
    await type(node, block("> etcd.yaml"));
    await cluster.untilHealthy(node);
    await cluster.assertNothingLost();
  });

  test("its members go back to etcd 3.6 with all writes, and kubeadm upgrades them again", async () => {
    const [enable, status] = block("downgrade enable").split("\n");
    await type(cluster.first, enable!);
    await typeUntil(cluster.first, status!, (table) => table.match(/│ +3\.7\.\d+ │ +3\.6\.0 │/g)?.length === 3);
    const convert = block("export-etcd");
    const refused = await cluster.first.run(convert);
    assert.notEqual(refused.code, 0);
    assert.match(refused.stdout + refused.stderr, /cannot lock directory .* it is in use/);
    for (const node of cluster.nodes) {
      await type(node, block("mv manifests/etcd.yaml"));
      await typeUntil(node, convert);
      await cluster.untilHealthy(node);
      assert.equal(await imageOn(node), ETCD_IMAGE);
    }
    await cluster.editConfiguration(block("edit configmap"), {});
    const node = cluster.nodes[2]!;
    await assertRenews(node, () => type(node, block("kubeadm upgrade")));
    assert.equal(await imageOn(node), ETCD_IMAGE);
    await cluster.assertNothingLost();
  });
});
