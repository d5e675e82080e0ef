/** The plan of a restore recognizes the store of Kubernetes by its keys. tests/kubernetes-nodes/kubeadm-new-cluster.test.ts follows the advice. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { freePorts, runQuorate, ServerProcess } from "../harness/processes.ts";

const STOP = /First stop every kube-apiserver, kube-controller-manager and kube-scheduler/;

test("a restore says what to stop first if an API server has used the store, under any prefix", async (t) => {
  const server = await ServerProcess.quorate();
  t.after(() => server.dispose());

  const quorate = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await runQuorate(args, { cwd: server.directory });
    assert.equal(code, 0, stdout + stderr);
    return stdout;
  };
  const endpoints = `--endpoints=${server.endpoint}`;
  const peerUrl = `--peer-url=http://127.0.0.1:${(await freePorts()).peer}`;
  const restoreWith = async (key: string, confirmation: string): Promise<string> => {
    await quorate("put", key, "1", endpoints);
    await quorate("snapshot", "save", "backup.db", endpoints);
    await quorate("del", key, endpoints);
    return quorate("cluster", "restore", "backup.db", "--data-dir=restored", peerUrl, confirmation);
  };

  assert.doesNotMatch(await restoreWith("/registry/services/web", "--dry-run"), /Kubernetes/);
  assert.match(await restoreWith("compact_rev_key", "--dry-run"), STOP);

  const output = await restoreWith("/registry/namespaces/kube-system", "--yes");
  assert.match(output, STOP);
  assert.match(output, /The data is ready.*\nWhen the store serves, start Kubernetes' control plane/);
});
