import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createServer as createHttp2Server } from "node:http2";
import { type AddressInfo, createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import {
  adoptBackupSettings,
  adoptSettingsOfDestination,
  type Host,
  kubeadmMemberToReach,
  kubeadmMemberToRecover,
} from "./kubeadm-member.ts";

const MANIFEST = readFileSync(`${import.meta.dirname}/testing/etcd-manifest.txt`, "utf8");
const NOTHING = { given: undefined, found: undefined };

interface Node extends Host {
  readonly manifestPath: string;
  readonly dataDirectory: string;
  readonly said: string[];
}

/** Lays out a control plane node. `server` listens at its default port; like a TLS port, the default one answers no plain call. */
async function newNode(t: TestContext, server: Server = createServer((socket) => socket.destroy())): Promise<Node> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  const defaultPort = (server.address() as AddressInfo).port;
  const directory = mkdtempSync(join(tmpdir(), "quorate-kubeadm-"));
  t.after(() => {
    server.close();
    rmSync(directory, { recursive: true });
  });

  for (const path of ["manifests", "pki/etcd"]) mkdirSync(join(directory, path), { recursive: true });
  for (const name of ["ca.crt", "peer.crt", "peer.key"]) writeFileSync(join(directory, "pki/etcd", name), "");

  const manifestPath = join(directory, "manifests/etcd.yaml");
  const dataDirectory = join(directory, "data");
  const manifest = MANIFEST.replaceAll(":2379", `:${defaultPort}`)
    .replaceAll("/etc/kubernetes", directory)
    .replaceAll("/var/lib/etcd", dataDirectory);
  writeFileSync(manifestPath, manifest);

  const said: string[] = [];
  return { directory, defaultPort, manifestPath, dataDirectory, said, say: (sentence) => said.push(sentence) };
}

test("a command without settings means kubeadm's member, also when its manifest is moved aside", async (t) => {
  const node = await newNode(t);
  assert.equal((await kubeadmMemberToReach({}, node))?.isMovedAside, false);

  renameSync(node.manifestPath, join(node.directory, "etcd.yaml"));
  assert.equal((await kubeadmMemberToReach({}, node))?.isMovedAside, true);
  assert.equal((await kubeadmMemberToRecover(NOTHING, node))?.dataDirectory, node.dataDirectory);
  assert.deepEqual(node.said, []);
});

test("a store that answers at the default address without TLS keeps its commands", async (t) => {
  const store = createHttp2Server();
  const node = await newNode(t, store);
  assert.equal(await kubeadmMemberToReach({}, node), null);

  writeFileSync(node.manifestPath, "[");
  assert.equal(await kubeadmMemberToReach({}, node), null);
  assert.deepEqual(node.said, []);
});

test("a member on another port is no default, even while nothing answers at the default port", async (t) => {
  const node = await newNode(t);
  writeFileSync(node.manifestPath, readFileSync(node.manifestPath, "utf8").replaceAll(`:${node.defaultPort}`, ":1"));
  assert.equal(await kubeadmMemberToReach({}, node), null);
  assert.notEqual(await kubeadmMemberToReach({ dataDirectory: node.dataDirectory }, node), null);
});

test("named endpoints get the member's certificates only if all are https URLs of its cluster", async (t) => {
  const node = await newNode(t);
  const isMeant = async (...hosts: string[]): Promise<boolean> => {
    const endpoints = hosts.map((host) => `${host}:${node.defaultPort}`);
    return (await kubeadmMemberToReach({ endpoints }, node)) !== null;
  };
  assert.equal(await isMeant("https://192.0.2.11", "https://localhost"), true);
  assert.equal(await isMeant("https://192.0.2.11", "https://192.0.2.99"), false);
  assert.equal(await isMeant("http://127.0.0.1"), false);
  assert.equal(await kubeadmMemberToReach({ endpoints: ["https://192.0.2.11:1"] }, node), null);
});

test("a recovery keeps to a named data directory, and to another member that it has found", async (t) => {
  const node = await newNode(t);
  assert.notEqual(await kubeadmMemberToRecover({ ...NOTHING, given: `${node.dataDirectory}/` }, node), null);
  assert.equal(await kubeadmMemberToRecover({ ...NOTHING, given: "rehearsal.etcd" }, node), null);
  assert.deepEqual(node.said, []);

  assert.equal(await kubeadmMemberToRecover({ ...NOTHING, found: "default.etcd" }, node), null);
  assert.match(node.said.join(), new RegExp(`--data-dir ${node.dataDirectory} selects that`));
});

const DAMAGES: readonly (readonly [string, (node: Node) => void, RegExp])[] = [
  ["invalid YAML", ({ manifestPath }) => writeFileSync(manifestPath, "a: ["), /etcd\.yaml: line 1/],
  ["a manifest that was moved elsewhere", ({ manifestPath }) => rmSync(manifestPath), /there is no .*, nor /],
  ["a deleted key", ({ directory }) => rmSync(join(directory, "pki/etcd/peer.key")), /ENOENT.*peer\.key/],
];

for (const [what, damage, problem] of DAMAGES) {
  test(`${what} is reported by a command that has no other settings, and by no other`, async (t) => {
    const node = await newNode(t);
    damage(node);
    assert.equal(await kubeadmMemberToReach({ endpoints: ["https://192.0.2.99:2379"] }, node), null);
    assert.equal(await kubeadmMemberToRecover({ ...NOTHING, found: "default.etcd" }, node), null);
    assert.equal(node.said.length, 0);

    assert.equal(await kubeadmMemberToReach({}, node), null);
    assert.equal(await kubeadmMemberToRecover(NOTHING, node), null);
    assert.equal(node.said.filter((sentence) => problem.test(sentence)).length, 2);
  });
}

test("a worker node has no member, and gets no warning", async (t) => {
  const node = await newNode(t);
  rmSync(node.manifestPath);
  rmSync(join(node.directory, "pki/etcd"), { recursive: true });
  assert.equal(await kubeadmMemberToRecover(NOTHING, node), null);
  assert.deepEqual(node.said, []);
});

test("the manifest's AWS_ variables are never mixed with the user's variables or profile", async (t) => {
  const node = await newNode(t);
  const member = (await kubeadmMemberToReach({}, node))!;
  const adopted = (environment: NodeJS.ProcessEnv): string[] => {
    adoptBackupSettings(member, environment);
    return Object.keys(environment).filter((name) => name.startsWith("AWS_"));
  };
  assert.deepEqual(adopted({ HOME: node.directory }), ["AWS_SHARED_CREDENTIALS_FILE"]);
  assert.deepEqual(adopted({ AWS_PROFILE: "admin" }), ["AWS_PROFILE"]);

  mkdirSync(join(node.directory, ".aws"));
  writeFileSync(join(node.directory, ".aws/credentials"), "");
  assert.deepEqual(adopted({ HOME: node.directory }), []);
});

test("a named destination gets the manifest's credentials only if it is the manifest's", async (t) => {
  const node = await newNode(t);
  const getsThem = async (place: string): Promise<boolean> => {
    const environment: NodeJS.ProcessEnv = {};
    await adoptSettingsOfDestination(place, environment, node);
    return environment.AWS_SHARED_CREDENTIALS_FILE !== undefined;
  };
  assert.equal(await getsThem("s3://backups/quorate-other"), false);
  assert.equal(await getsThem("s3://backups/quorate"), true);
  assert.deepEqual(node.said, [`Using the backup settings in ${node.manifestPath}.`]);
});
