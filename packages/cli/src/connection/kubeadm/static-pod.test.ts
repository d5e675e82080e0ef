import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { readYaml } from "@quorate/host/config/yaml";
import { type StaticPod, staticPodOf } from "./static-pod.ts";

const MANIFEST = readFileSync(`${import.meta.dirname}/testing/etcd-manifest.txt`, "utf8");
const PKI = "/etc/kubernetes/pki/etcd";

/** Reads kubeadm's manifest after these replacements. */
function podWith(...edits: readonly (readonly [string | RegExp, string])[]): StaticPod {
  const text = edits.reduce((before, [old, now]) => before.replace(old, now), MANIFEST);
  return staticPodOf(readYaml(Buffer.from(text)));
}

function addedFlags(...words: readonly string[]): [string, string] {
  return ["\n    env:", `${words.map((word) => `\n    - ${word}`).join("")}\n    env:`];
}

test("kubeadm's manifest has the endpoint, the certificates, the data directory and the backup settings", () => {
  const tls = { caFile: `${PKI}/ca.crt`, certFile: `${PKI}/peer.crt`, keyFile: `${PKI}/peer.key` };
  assert.deepEqual(podWith(), {
    image: "registry.example.com/quorate/etcd:3.7.5-quorate.1.3.0",
    name: "cp1",
    dataDirectory: "/var/lib/etcd",
    walDirectory: undefined,
    peerUrls: "https://192.0.2.11:2380",
    clientUrls: ["https://127.0.0.1:2379", "https://192.0.2.11:2379"],
    initialHosts: ["192.0.2.11"],
    clientTls: tls,
    peerTls: tls,
    backupTo: "s3://backups/quorate",
    bucketVariables: { AWS_SHARED_CREDENTIALS_FILE: `${PKI}/aws-credentials` },
  });
});

test("paths are the host's, as after etcd's usual restore into another directory", () => {
  const pod = podWith(
    ["  path: /var/lib/etcd", "  path: /mnt/restored"],
    [`  path: ${PKI}`, "  path: /srv/pki"],
    addedFlags("--wal-dir=/var/lib/etcd/log", "--backup-to=/var/lib/etcd/backups"),
  );
  assert.equal(pod.dataDirectory, "/mnt/restored");
  assert.equal(pod.walDirectory, "/mnt/restored/log");
  assert.equal(pod.backupTo, "/mnt/restored/backups");
  assert.equal(pod.peerTls.keyFile, "/srv/pki/peer.key");
  assert.deepEqual(pod.bucketVariables, { AWS_SHARED_CREDENTIALS_FILE: "/srv/pki/aws-credentials" });
});

test("the innermost mount counts, with its subPath", () => {
  const mount = "    - {mountPath: /var/lib/etcd/log, name: etcd-certs, subPath: wal}\n  hostNetwork";
  const pod = podWith(["  hostNetwork", mount], addedFlags("--wal-dir=/var/lib/etcd/log/a"));
  assert.equal(pod.walDirectory, `${PKI}/wal/a`);
});

test("the last of a repeated flag wins in any spelling, and unknown flags are passed over", () => {
  const pod = podWith(addedFlags("--of-a-later-release=1", "-data-dir", "/var/lib/etcd/new"));
  assert.equal(pod.dataDirectory, "/var/lib/etcd/new");
});

test("the first endpoint is on loopback, also for IPv6 and for a wildcard", () => {
  const firstOf = (urls: string): string => podWith(addedFlags(`--listen-client-urls=${urls}`)).clientUrls[0]!;
  assert.equal(firstOf("https://[2001:db8::1]:2379,https://[::1]:2379"), "https://[::1]:2379");
  assert.equal(firstOf("https://0.0.0.0:2379"), "https://127.0.0.1:2379");
  assert.equal(firstOf("http://127.0.0.1:2379,https://192.0.2.11:2379"), "https://192.0.2.11:2379");
});

test("if the peers have a CA of their own, the client port gets the server's certificate", () => {
  const pod = podWith(addedFlags(`--peer-trusted-ca-file=${PKI}/peer-ca.crt`));
  assert.equal(pod.clientTls.certFile, `${PKI}/server.crt`);
  assert.equal(pod.peerTls.certFile, `${PKI}/peer.crt`);
});

test("a manifest is rejected if it leaves the member's files to a guess", () => {
  assert.throws(() => staticPodOf(null), /no container "etcd"/);
  assert.throws(() => podWith([/.*--data-dir.*\n/, ""]), /it has no --data-dir/);
  assert.throws(() => podWith(addedFlags("--data-dir=/var/lib/etcd2")), /--data-dir is not in a hostPath volume/);
  assert.throws(() => podWith(addedFlags("--wal-dir=wal")), /--wal-dir is not in a hostPath volume/);
  assert.throws(() => podWith(addedFlags("--config-file=/etc/etcd.yaml")), /--config-file/);
});
