/**
 * A mock scheduler and kubelet for one node. It runs each pod according to its spec at a new address, restarts exited
 * containers, reports probe results, and stops a deleted pod with SIGTERM and then SIGKILL. A volume is a directory
 * that lives as long as its claim. A pod with restartPolicy Never, such as a hook, runs once and reports its exit code.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, rmSync, statSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import type { Host, Network } from "../harness/network.ts";
import { MAIN, sleep } from "../harness/processes.ts";
import { Container } from "./container.ts";
import type { ControlPlane } from "./control-plane.ts";
import type { Metadata, Pod, Probe, Variable } from "./objects.ts";
import { DOMAIN, Services } from "./services.ts";

const NODE_NAME = "node";
const POLL_INTERVAL_MS = 250;
/** Each readiness probe costs the cluster a linearizable read, and a ready pod seldom stops being ready. */
const READY_PROBE_INTERVAL_MS = 2000;
const RESTART_AFTER_MS = 1000;
const ADMISSION_ATTEMPTS = 100;
/** The IDs assigned to a pod that specifies none, as OpenShift's restricted SCC does. */
const ASSIGNED = { runAsUser: 1_000_680_000, runAsGroup: 0, fsGroup: 1_000_680_000 };

export interface RunningPod {
  readonly pod: Pod;
  readonly host: Host;
  readonly container: Container;
  /** The time at which the pod is killed, or null if it has not been deleted. */
  deadlineMs: number | null;
}

export class Kubelet {
  readonly services: Services;
  /** A directory with one script per pod name that runs a command in that pod. */
  readonly execScripts: string;
  /** All pods started so far, including exited ones, oldest first. */
  readonly pods: RunningPod[] = [];
  /** All run-once pods started so far. The API server deletes them when they complete. */
  readonly hooks: RunningPod[] = [];
  /** Unexpected failures. Tests assert that there are none. */
  readonly problems: string[] = [];
  /** The main files of images other than this checkout's. Null: the image cannot be pulled, and its pods stay pending. */
  readonly images: Map<string, string | null> = new Map();
  /** The containers of pods with these names are not started, as in a crash loop. */
  readonly broken: Set<string> = new Set();
  /** For each container that has ended because its pod was deleted: the pods whose containers were still running. */
  readonly stops: { readonly name: string; readonly running: readonly string[] }[] = [];
  readonly #plane: ControlPlane;
  readonly #network: Network;
  readonly #directory: string;
  readonly #tasks: Promise<unknown>[] = [];
  /** The number of failed admissions, by pod UID. */
  readonly #failedAdmissions = new Map<string, number>();
  /** The UIDs of the pods that this kubelet has removed from the API server. */
  readonly #forgotten = new Set<string>();
  readonly #atExit = (): void => this.#killAll();
  #isStopped = false;

  constructor(plane: ControlPlane, network: Network, directory: string) {
    this.#plane = plane;
    this.#network = network;
    this.#directory = directory;
    this.services = new Services(plane);
    this.execScripts = join(directory, "entrances");
    mkdirSync(this.execScripts);
    process.once("exit", this.#atExit);
    this.#begin(this.#follow());
  }

  /** The latest pod of this name. */
  pod(name: string): RunningPod {
    return this.pods.findLast(({ pod }) => pod.metadata.name === name)!;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#tasks);
    process.off("exit", this.#atExit);
    this.services.close();
  }

  #killAll(): void {
    for (const { container } of [...this.pods, ...this.hooks]) container.kill();
  }

  #begin(task: Promise<void>): void {
    this.#tasks.push(task.catch((error: Error) => this.problems.push(error.stack!)));
  }

  async #follow(): Promise<void> {
    await this.#plane.call("POST", "/api/v1/nodes", { metadata: { name: NODE_NAME } });
    await this.services.start();
    const pods = await this.#plane.mirror<Pod>("/api/v1/pods");
    for (; !this.#isStopped; await sleep(POLL_INTERVAL_MS)) {
      for (const pod of pods.values()) {
        const running = [...this.pods, ...this.hooks].find((each) => each.pod.metadata.uid === pod.metadata.uid);
        const isDeleted = pod.metadata.deletionTimestamp !== undefined;
        if (running === undefined) await (isDeleted ? this.#forget(pod) : this.#tryToAdmit(pod));
        else if (isDeleted) running.deadlineMs ??= performance.now() + pod.spec.terminationGracePeriodSeconds * 1000;
      }
    }
  }

  /**
   * Admission can fail because `helm uninstall` is deleting the pod, its Secret or its service account. Only a
   * persistent failure is reported.
   */
  async #tryToAdmit(pod: Pod): Promise<void> {
    try {
      await this.#admit(pod);
    } catch (error) {
      const count = (this.#failedAdmissions.get(pod.metadata.uid) ?? 0) + 1;
      this.#failedAdmissions.set(pod.metadata.uid, count);
      if (count === ADMISSION_ATTEMPTS) this.problems.push((error as Error).stack!);
    }
  }

  /** Leaves the pod pending while its image or a claim of it is missing. */
  async #admit(pod: Pod): Promise<void> {
    const { metadata, spec } = pod;
    const [{ image, command, args, env, volumeMounts }] = spec.containers;
    const main = this.images.get(image);
    if (main === null) return;
    const ids = { ...ASSIGNED, ...spec.securityContext };
    const hostname = spec.hostname ?? metadata.name;
    const fullName = `${hostname}.${spec.subdomain}.${metadata.namespace}.svc.${DOMAIN}`;
    const mounts: Record<string, string> = {};
    const files: Record<string, string> = {};
    for (const { name, mountPath } of volumeMounts) {
      const { persistentVolumeClaim: claim, emptyDir, configMap } = spec.volumes.find((each) => each.name === name)!;
      if (claim !== undefined || emptyDir !== undefined) {
        const id = claim === undefined ? `${metadata.uid}-${name}` : await this.#claimId(pod, claim.claimName);
        if (id === null) return;
        mounts[mountPath] = this.#volume(id, ids.fsGroup, ids.fsGroupChangePolicy);
      } else if (configMap !== undefined) {
        for (const [key, text] of Object.entries(await this.#dataOf(pod, "configmaps", configMap.name)))
          files[`${mountPath}/${key}`] = text;
      } else {
        // The only other volume is the one that the API server adds for the service account.
        Object.assign(files, await this.#accountFiles(pod, mountPath));
      }
    }
    const environment: Record<string, string> = {
      KUBERNETES_SERVICE_HOST: this.#plane.address,
      KUBERNETES_SERVICE_PORT: String(this.#plane.port),
    };
    const expanded = (text: string): string => text.replaceAll(/\$\((\w+)\)/g, (all, name) => environment[name] ?? all);
    for (const each of env)
      environment[each.name] = each.valueFrom ? await this.#valueOf(pod, each) : expanded(each.value ?? "");
    const bound = await this.#plane.call("POST", `${pathOf(pod)}/binding`, {
      metadata: { name: metadata.name, uid: metadata.uid },
      target: { name: NODE_NAME },
    });
    // A pod that is deleted before it has a node vanishes at once.
    if (bound === null) return;

    const host = await this.#network.addHost();
    const search = `${metadata.namespace}.svc.${DOMAIN} svc.${DOMAIN} ${DOMAIN}`;
    const container = new Container(join(this.#directory, metadata.uid), {
      host,
      hostname,
      user: ids.runAsUser,
      group: ids.runAsGroup,
      volumeGroup: ids.fsGroup,
      main: main ?? MAIN,
      command: (command ?? args) && [...(command ?? []), ...(args ?? [])].map(expanded),
      environment,
      mounts,
      files: {
        ...files,
        "/etc/hosts": `127.0.0.1 localhost\n${host.address} ${fullName} ${hostname}\n`,
        "/etc/resolv.conf": `nameserver ${this.#plane.address}\nsearch ${search}\noptions ndots:5\n`,
        "/etc/nsswitch.conf": "hosts: files dns\n",
      },
    });
    rmSync(join(this.execScripts, metadata.name), { force: true });
    symlinkSync(container.execScript, join(this.execScripts, metadata.name));
    const running: RunningPod = { pod, host, container, deadlineMs: null };
    const runsOnce = spec.restartPolicy === "Never";
    (runsOnce ? this.hooks : this.pods).push(running);
    this.#begin(runsOnce ? this.#runOnce(running) : this.#run(running));
  }

  async #runOnce({ pod, container }: RunningPod): Promise<void> {
    container.start();
    const { code } = await container.process.ended();
    await this.#plane.call("PATCH", `${pathOf(pod)}/status`, {
      status: { phase: code === 0 ? "Succeeded" : "Failed" },
    });
  }

  async #run(running: RunningPod): Promise<void> {
    const { pod, host, container } = running;
    const isWanted = (): boolean => running.deadlineMs === null && !this.#isStopped;
    try {
      while (isWanted()) {
        if (this.broken.has(pod.metadata.name)) {
          await sleep(POLL_INTERVAL_MS);
          continue;
        }
        container.start();
        await this.#probe(running, () => isWanted() && !container.process.hasExited);
        if (!isWanted()) break;
        // A real kubelet waits up to five minutes before it starts such a container again, so nothing may rely on that.
        if (await container.hasFailed())
          this.problems.push(`${pod.metadata.name} has failed: ${container.process.exitReason}`);
        await this.#report(running, false);
        await sleep(RESTART_AFTER_MS);
      }
      const wasRunning = container.isRunning;
      for (let isTold = false; container.isRunning && !this.#isStopped; await sleep(50)) {
        // Here a member is always process 1, which loses a SIGTERM while Node starts. In a shared process namespace none is lost.
        if (!isTold || pod.spec.shareProcessNamespace) isTold = container.terminate();
        if (performance.now() < running.deadlineMs!) continue;
        this.problems.push(`${pod.metadata.name} has not ended within its grace period`);
        break;
      }
      if (wasRunning) this.stops.push({ name: pod.metadata.name, running: this.#runningNames() });
    } finally {
      for (; container.isRunning; await sleep(20)) container.kill();
    }
    // Packets to a deleted pod's address are silently dropped.
    execFileSync(...host.command("ip", ["link", "set", "eth0", "down"]));
    if (!this.#isStopped) await this.#forget(pod);
  }

  #runningNames(): string[] {
    const running = this.pods.filter(({ container }) => container.isRunning);
    return running.map(({ pod }) => pod.metadata.name).sort();
  }

  /** Reports whether the pod is ready, for as long as `goesOn`. The probes come more often than the spec says. */
  async #probe(running: RunningPod, goesOn: () => boolean): Promise<void> {
    const [{ startupProbe, readinessProbe, ports }] = running.pod.spec.containers;
    const passes = ({ httpGet: { port, path }, timeoutSeconds }: Probe): Promise<boolean> => {
      const url = `http://${running.host.address}:${ports.find(({ name }) => name === port)!.containerPort}${path}`;
      return fetch(url, { signal: AbortSignal.timeout(timeoutSeconds * 1000) })
        .then((answer) => answer.text().then(() => answer.ok))
        .catch(() => false);
    };
    await this.#report(running, false);
    while (goesOn() && !(await passes(startupProbe))) await sleep(POLL_INTERVAL_MS);
    for (let wasReady = false, dueMs = 0; goesOn(); await sleep(POLL_INTERVAL_MS)) {
      if (performance.now() < dueMs) continue;
      const isReady = await passes(readinessProbe);
      if (isReady) dueMs = performance.now() + READY_PROBE_INTERVAL_MS;
      if (isReady !== wasReady) await this.#report(running, isReady);
      wasReady = isReady;
    }
  }

  async #report({ pod, host: { address } }: RunningPod, isReady: boolean): Promise<void> {
    const lastTransitionTime = new Date().toISOString();
    const conditions = [{ type: "Ready", status: isReady ? "True" : "False", lastTransitionTime }];
    const status = { phase: "Running", podIP: address, podIPs: [{ ip: address }], conditions };
    await this.#plane.call("PATCH", `${pathOf(pod)}/status`, { status });
  }

  async #forget(pod: Pod): Promise<void> {
    const { uid } = pod.metadata;
    // The watch may still show a pod whose successor exists, and the API server would report a conflict.
    if (this.#forgotten.has(uid)) return;
    this.#forgotten.add(uid);
    await this.#plane.call("DELETE", pathOf(pod), { gracePeriodSeconds: 0, preconditions: { uid } });
  }

  async #claimId(pod: Pod, claimName: string): Promise<string | null> {
    const claim = await this.#plane.call<{ metadata: Metadata }>(
      "GET",
      pathOf(pod, "persistentvolumeclaims", claimName),
    );
    return claim === null || claim.metadata.deletionTimestamp !== undefined ? null : claim.metadata.uid;
  }

  /** Opens the volume's files to `fsGroup` when the kubelet would (pkg/volume/volume_linux.go). */
  #volume(id: string, fsGroup: number, policy = "Always"): string {
    const folder = join(this.#directory, id);
    mkdirSync(folder, { recursive: true });
    if (policy === "Always" || statSync(folder).gid !== fsGroup) {
      execFileSync("chgrp", ["-R", String(fsGroup), folder]);
      execFileSync("chmod", ["-R", "ug+rwX", folder]);
      execFileSync("find", [folder, "-type", "d", "-exec", "chmod", "g+s", "{}", "+"]);
    }
    return folder;
  }

  async #dataOf(pod: Pod, kind: "secrets" | "configmaps", name: string): Promise<Record<string, string>> {
    return (await this.#plane.call<{ data: Record<string, string> }>("GET", pathOf(pod, kind, name)))!.data;
  }

  async #accountFiles(pod: Pod, folder: string): Promise<Record<string, string>> {
    const { name, uid, namespace } = pod.metadata;
    const path = `${pathOf(pod, "serviceaccounts", pod.spec.serviceAccountName)}/token`;
    const spec = { boundObjectRef: { apiVersion: "v1", kind: "Pod", name, uid } };
    const answer = await this.#plane.call<{ status: { token: string } }>("POST", path, { spec });
    return {
      [`${folder}/token`]: answer!.status.token,
      [`${folder}/ca.crt`]: readFileSync(this.#plane.caFile, "latin1"),
      [`${folder}/namespace`]: namespace,
    };
  }

  async #valueOf(pod: Pod, { valueFrom }: Variable): Promise<string> {
    const { fieldRef, secretKeyRef, configMapKeyRef } = valueFrom!;
    if (fieldRef !== undefined)
      return pod.metadata[fieldRef.fieldPath.replace("metadata.", "") as "name" | "namespace"];
    const { name, key } = (secretKeyRef ?? configMapKeyRef)!;
    const value = (await this.#dataOf(pod, secretKeyRef ? "secrets" : "configmaps", name))[key]!;
    return secretKeyRef ? atob(value) : value;
  }
}

/** The API path of the pod, or of another object in its namespace. */
function pathOf({ metadata }: Pod, kind = "pods", name: string = metadata.name): string {
  return `/api/v1/namespaces/${metadata.namespace}/${kind}/${name}`;
}
