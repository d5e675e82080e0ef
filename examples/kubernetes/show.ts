/**
 * The Kubernetes demo: a real API server on Quorate instead of etcd. Set `KUBE_APISERVER` if its binary is not on the
 * PATH.
 */
import { spawn } from "node:child_process";
import { openSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { bytes, connect, type Store } from "@quorate/client";
import type { Stage } from "../stage.ts";
import { ApiServer } from "./api-server.ts";
import { makeCertificates } from "./certificates.ts";
import { apiServerFlags, storeFlags } from "./flags.ts";

const QUORATE = join(import.meta.dirname, "../../build/run.js");
const NAME = "greeting";

export async function show(stage: Stage): Promise<void> {
  const pki = join(stage.directory, "pki");
  await makeCertificates(pki);
  stage.say("Quorate starts with the flags that kubeadm gives to etcd, and then kube-apiserver starts.");
  const flags = storeFlags(pki, join(stage.directory, "data"), stage.port);
  await Promise.race([
    run(stage, "quorate", process.execPath, [QUORATE, "serve", ...flags]),
    showApiServer(stage, pki),
  ]);
}

async function showApiServer(stage: Stage, pki: string): Promise<void> {
  const certificate = { ca: `${pki}/ca.crt`, cert: `${pki}/etcd/server.crt`, key: `${pki}/etcd/server.key` };
  await using store = connect(`https://127.0.0.1:${stage.port}`, { tls: certificate });
  // Wait for the store first: an API server exits if it cannot connect soon, and there is no kubelet to restart it.
  await store.count("", { timeout: "1m", signal: stage.signal });
  const { KUBE_APISERVER = "kube-apiserver" } = process.env;
  const flags = apiServerFlags(pki, stage.firstPort, stage.port);
  await Promise.race([run(stage, "kube-apiserver", KUBE_APISERVER, flags), tell(stage, store, pki)]);
}

async function tell(stage: Stage, store: Store, pki: string): Promise<void> {
  const api = new ApiServer(`https://127.0.0.1:${stage.firstPort}`, pki);
  while (!(await api.isReady())) await sleep(200, undefined, { signal: stage.signal });
  const { gitVersion } = (await api.call("GET", "/version")) as { gitVersion: string };
  stage.say(`Kubernetes ${gitVersion} is ready.`);

  const configMap = { apiVersion: "v1", kind: "ConfigMap", metadata: { name: NAME }, data: { text: "hello" } };
  await api.call("POST", "/api/v1/namespaces/default/configmaps", configMap);
  const key = `/registry/configmaps/default/${NAME}`;
  const { value, revision } = await store.key(key, bytes).get();
  stage.say(`It has a new ConfigMap. In Quorate that is ${key}, ${value?.length} bytes at revision ${revision}.`);

  const kubeconfig = join(stage.directory, "admin.conf");
  writeFileSync(kubeconfig, api.kubeconfig());
  stage.say(`Look around: kubectl --kubeconfig ${kubeconfig} get configmaps`);
  await stage.untilInterrupted();
}

/** Runs a program with its output in a log file. Rejects when it exits. */
function run(stage: Stage, name: string, program: string, flags: readonly string[]): Promise<never> {
  const log = join(stage.directory, `${name}.log`);
  const output = openSync(log, "a");
  const child = stage.keep(spawn(program, flags, { stdio: ["ignore", output, output] }));
  return new Promise((_, reject) => {
    child.once("error", () => reject(new Error(`there is no program ${program}; KUBE_APISERVER names another`)));
    child.once("exit", () => {
      const last = readFileSync(log, "utf8").trimEnd().split("\n").slice(-3);
      reject(new Error(`${name} has exited:\n${last.join("\n")}`));
    });
  });
}
