/**
 * A control plane node for kubeadm: a network namespace without a route out, a root directory that has only the host's
 * programs, and a stand-in for the kubelet, which runs the manifests in /etc/kubernetes/manifests.
 *
 *   Quorate's image       under runc, with the manifest's command and mounts
 *   etcd's image          the host's etcd 3.6.17, in the node's root directory
 *   kube-apiserver        the host's, on the first node only, whatever the tag
 *   the other pods        not run
 *
 * Every manifest gets a mirror pod, by which kubeadm finds members and sees a restart. A pod that runs is mirrored once
 * its probes pass.
 */
import { createHash } from "node:crypto";
import { mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { parse } from "yaml";
import { type CommandResult, RunningCommand, sleep, until } from "../harness/processes.ts";
import { line } from "../kubernetes/container.ts";
import { CACHE } from "./harness.ts";
import { Container, unpackedImage } from "./runc.ts";

/** The programs of a node, where `npm run programs` puts them. */
export const PROGRAMS: Readonly<Record<string, string>> = {
  kubeadm: join(CACHE, "bin/kubeadm"),
  kubectl: join(CACHE, "bin/kubectl"),
  "kube-apiserver": join(CACHE, "bin/kube-apiserver"),
  etcd: join(CACHE, "bin/etcd-3.6.17"),
};
const PODS = "/api/v1/namespaces/kube-system/pods";
const COMMAND_TIMEOUT_MS = 300_000;
/** A node sees all processes of the host. Its own are those in its network namespace. */
const PGREP_OF_NODE = '#!/bin/sh\nexec /usr/bin/pgrep --ns $$ --nslist net "$@"\n';

interface Probe {
  readonly httpGet: { readonly host: string; readonly path: string; readonly port: string; readonly scheme: string };
}

export interface Manifest {
  readonly metadata: { readonly name: string; readonly annotations?: Record<string, string> };
  readonly spec: {
    readonly volumes: readonly { readonly name: string; readonly hostPath: { readonly path: string } }[];
    readonly containers: readonly [
      Record<"startupProbe" | "readinessProbe" | "livenessProbe", Probe> & {
        readonly image: string;
        readonly command: readonly string[];
        readonly env?: readonly { readonly name: string; readonly value: string }[];
        readonly ports: readonly { readonly name: string; readonly containerPort: number }[];
        readonly volumeMounts: readonly { readonly name: string; readonly mountPath: string }[];
      },
    ];
  };
}

interface Process {
  readonly log: string;
  readonly isRunning: boolean;
  stop(): Promise<unknown>;
}

/** One version of a manifest. A process that exits is not started again, so that a test notices. */
export interface Pod {
  readonly hash: string;
  readonly manifest: Manifest;
  readonly process: Process | null;
  isReady: boolean;
  isMirrored: boolean;
}

export class KubeadmNode {
  readonly name: string;
  readonly address: string;
  /** The pods that the kubelet has started, by the manifest's file name. */
  readonly pods: Map<string, Pod> = new Map();
  readonly #root: string;
  readonly #namespace: string;
  readonly #first: KubeadmNode;
  readonly #kubelet: Promise<void>;
  #isRegistered = false;
  #isStopping = false;

  /** `first` is the node that runs the API server; default: this one. */
  constructor(name: string, root: string, host: { namespace: string; address: string }, first?: KubeadmNode) {
    this.name = name;
    this.address = host.address;
    this.#root = root;
    this.#namespace = host.namespace;
    this.#first = first ?? this;
    for (const path of "bin lib lib64 sbin".split(" ")) {
      mkdirSync(this.path(`/usr/${path}`), { recursive: true });
      symlinkSync(`usr/${path}`, this.path(path));
    }
    for (const path of "dev proc root tmp opt/bin opt/quorate etc/kubernetes/manifests".split(" ")) {
      mkdirSync(this.path(path), { recursive: true });
    }
    writeFileSync(this.path("/opt/bin/pgrep"), PGREP_OF_NODE, { mode: 0o755 });
    this.#kubelet = this.#runKubelet();
  }

  /** Returns the host's path of a file of the node. */
  path(path: string): string {
    return join(this.#root, path);
  }

  /** Runs a shell script as the node's root user, in /root. */
  async run(script: string): Promise<CommandResult> {
    const command = this.#start(["sh", "-ec", script]);
    const timer = setTimeout(() => command.child.kill("SIGKILL"), COMMAND_TIMEOUT_MS);
    return command.end().finally(() => clearTimeout(timer));
  }

  /** Starts a program as the node's root user. The caller stops it. */
  start(...words: readonly string[]): RunningCommand {
    return this.#start(words);
  }

  /** Waits until the kubelet has stopped the pod whose manifest was moved away. */
  async untilStopped(component: string): Promise<void> {
    await until(`${component} has stopped on ${this.name}`, () => !this.pods.has(`${component}.yaml`));
  }

  /** Waits until the kubelet runs the manifest that is now on disk, and its probes pass. */
  untilReady(component: string): Promise<Pod> {
    const file = `${component}.yaml`;
    const hash = hashOf(this.#manifests().get(file)!);
    const find = (): Pod | false => {
      const pod = this.pods.get(file);
      if (pod?.hash !== hash) return false;
      if (pod.process?.isRunning === false) throw new Error(`${component} has exited:\n${pod.process.log}`);
      return pod.isReady && pod;
    };
    return until(`${component} is ready on ${this.name}`, find, COMMAND_TIMEOUT_MS);
  }

  /** Calls the API server as kubeadm's super-admin. Resolves with the status and the response's object. */
  call<Answer>(method: string, path: string, body?: object): Promise<{ status: number; answer: Answer }> {
    const { clusters, users } = parse(readFileSync(this.#first.path("/etc/kubernetes/super-admin.conf"), "utf8"));
    const options = {
      method,
      headers: { "content-type": method === "PATCH" ? "application/merge-patch+json" : "application/json" },
      ca: Buffer.from(clusters[0].cluster["certificate-authority-data"], "base64"),
      cert: Buffer.from(users[0].user["client-certificate-data"], "base64"),
      key: Buffer.from(users[0].user["client-key-data"], "base64"),
      signal: AbortSignal.timeout(30_000),
    };
    return new Promise((resolve, reject) => {
      request(`https://${this.#first.address}:6443${path}`, options, (response) => {
        json(response).then((answer) => resolve({ status: response.statusCode!, answer: answer as Answer }), reject);
      })
        .on("error", reject)
        .end(JSON.stringify(body));
    });
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#kubelet.finally(() => Promise.all([...this.pods.values()].map((pod) => pod.process?.stop())));
  }

  /** The mounts are read-only, and private to the command. */
  #start(words: readonly string[]): RunningCommand {
    const bind = (source: string, path: string): string => line("mount", "--bind", "-o", "ro", source, this.path(path));
    const files = [
      ...Object.entries(PROGRAMS).map(([name, source]) => [source, `/opt/bin/${name}`] as const),
      ...["/dev/null", "/dev/urandom"].map((path) => [path, path] as const),
    ];
    const script = [
      bind("/usr", "/usr"),
      bind(join(unpackedImage().root, "opt/quorate"), "/opt/quorate"),
      ...files.flatMap(([source, path]) => [`: >> ${line(this.path(path))}`, bind(source, path)]),
      line("mount", "-t", "proc", "-o", "ro", "proc", this.path("/proc")),
      line("hostname", this.name),
      `exec ${line("unshare", `--root=${this.#root}`, "--wd=/root", "env", "-i", "HOME=/root")} ` +
        'PATH=/opt/bin:/opt/quorate/bin:/usr/bin "$@"',
    ];
    const inside = ["unshare", "--mount", "--uts", "sh", "-ec", script.join("\n"), "sh", ...words];
    return new RunningCommand("ip", ["netns", "exec", this.#namespace, ...inside]);
  }

  async #runKubelet(): Promise<void> {
    while (!this.#isStopping) {
      const manifests = this.#manifests();
      for (const [file, pod] of this.pods) {
        if (manifests.has(file) && hashOf(manifests.get(file)!) === pod.hash) continue;
        await pod.process?.stop();
        this.pods.delete(file);
      }
      for (const [file, text] of manifests) {
        if (this.pods.has(file)) continue;
        const manifest: Manifest = parse(text);
        const process = this.#launch(manifest);
        this.pods.set(file, { hash: hashOf(text), manifest, process, isReady: process === null, isMirrored: false });
      }
      for (const pod of this.pods.values()) {
        pod.isReady ||= pod.process!.isRunning && (await this.passesProbes(pod));
        // The API server is down at times.
        if (pod.isReady && this.#first.pods.get("kube-apiserver.yaml")?.isReady) {
          pod.isMirrored ||= await this.#mirror(pod).catch(() => false);
        }
      }
      await sleep(500);
    }
  }

  #manifests(): Map<string, string> {
    const directory = this.path("/etc/kubernetes/manifests");
    const texts = readdirSync(directory).map((file) => {
      try {
        return [file, readFileSync(join(directory, file), "utf8")] as const;
      } catch {
        // kubeadm has just moved it.
        return [file, ""] as const;
      }
    });
    return new Map(texts.filter(([, text]) => text !== ""));
  }

  #launch({ metadata, spec }: Manifest): Process | null {
    const [{ image, command, env = [], volumeMounts }] = spec.containers;
    if (metadata.name === "etcd" && !image.startsWith("registry.k8s.io/")) {
      const sourceOf = (name: string): string => spec.volumes.find((each) => each.name === name)!.hostPath.path;
      const mounts = Object.fromEntries(volumeMounts.map((each) => [each.mountPath, this.path(sourceOf(each.name))]));
      const variables = Object.fromEntries(env.map(({ name, value }) => [name, value]));
      return new Container({ args: command, env: variables, mounts, network: this.#namespace });
    }
    if (metadata.name !== "etcd" && (metadata.name !== "kube-apiserver" || this.#first !== this)) return null;
    const running = this.#start(command);
    return {
      get log() {
        return running.output;
      },
      get isRunning() {
        return running.child.exitCode === null && running.child.signalCode === null;
      },
      // The API server would wait for its watches.
      stop: () => running.stop(metadata.name === "etcd" ? "SIGTERM" : "SIGKILL"),
    };
  }

  /** True if the pod's startup, readiness and liveness probes all succeed now. */
  async passesProbes({ manifest }: Pod): Promise<boolean> {
    const [{ startupProbe, readinessProbe, livenessProbe, ports }] = manifest.spec.containers;
    const urls = [startupProbe, readinessProbe, livenessProbe].map(({ httpGet: { scheme, host, port, path } }) => {
      return `${scheme.toLowerCase()}://${host}:${ports.find(({ name }) => name === port)!.containerPort}${path}`;
    });
    // The kubelet does not verify certificates either.
    const curl = ["curl", "--silent", "--insecure", "--fail", "--fail-early", "--noproxy", "*", "--max-time", "15"];
    return (await new RunningCommand("ip", ["netns", "exec", this.#namespace, ...curl, ...urls]).end()).code === 0;
  }

  async #mirror({ hash, manifest: { metadata, spec } }: Pod): Promise<boolean> {
    if (!this.#isRegistered) {
      // kubeadm wants to know the socket, but none of these phases opens it.
      const annotations = { "kubeadm.alpha.kubernetes.io/cri-socket": "unix:///run/none.sock" };
      const { status } = await this.call("POST", "/api/v1/nodes", { metadata: { name: this.name, annotations } });
      this.#isRegistered = status === 201 || status === 409;
    }
    const name = `${metadata.name}-${this.name}`;
    const annotations = {
      ...metadata.annotations,
      "kubernetes.io/config.hash": hash,
      "kubernetes.io/config.mirror": hash,
    };
    await this.call("DELETE", `${PODS}/${name}?gracePeriodSeconds=0`);
    await this.call("POST", PODS, {
      metadata: { ...metadata, name, annotations },
      spec: { ...spec, nodeName: this.name },
    });
    const status = { phase: "Running", conditions: [{ type: "Ready", status: "True" }] };
    return (await this.call("PATCH", `${PODS}/${name}/status`, { status })).status === 200 && this.#isRegistered;
  }
}

function hashOf(text: string): string {
  return createHash("sha256").update(text).digest("hex").slice(0, 32);
}
