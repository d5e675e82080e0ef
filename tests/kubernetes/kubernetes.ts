/** A Kubernetes cluster for one test, with an administrator's shell. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { NamespacedNetwork, withoutNamespaces } from "../harness/network.ts";
import { RunningCommand, until } from "../harness/processes.ts";
import { pathOf, without } from "../harness/programs.ts";
import { line, withoutContainers } from "./container.ts";
import { ControlPlane } from "./control-plane.ts";
import { Kubelet } from "./kubelet.ts";
import type { StatefulSet } from "./objects.ts";

/** The timeout for a rollout, which restarts several pods in sequence. */
const ROLLOUT_MS = 180_000;
const LOG_CHARACTERS_SHOWN = 3000;

const PAGES = ["docs/guides/kubernetes.md", "docs/reference/helm-chart.md"] as const;
const MANUAL = PAGES.map((page) => readFileSync(join(import.meta.dirname, "../..", page), "utf8")).join("\n");

export const CHART = "packaging/helm/quorate";
/** The chart requires an image. The kubelet runs this checkout under any name that it does not know. */
export const IMAGE = "--set image=quorate";
/** A command that prints packaging/kubernetes.yaml with its image filled in. */
export const MANIFEST = `sed 's/image: ""/image: quorate/' packaging/kubernetes.yaml`;
/** Disables fsync, which is safe because only processes are killed, and halves the heartbeats, which idle members pay for. */
export const QUICK = "--set env.ETCD_UNSAFE_NO_FSYNC=true,env.ETCD_HEARTBEAT_INTERVAL=200";

/** Asserts that the Kubernetes guide or the chart's reference contains this command, and returns it. */
export function shown(command: string): string {
  assert.ok(MANUAL.includes(command), `${PAGES.join(" and ")} do not show: ${command}`);
  return command;
}

/** For the option `skip`: false if there can be a Kubernetes here, else why not. */
export function withoutKubernetes(): string | false {
  return (
    without("helm", "kubectl", "kube-apiserver", "kube-controller-manager") ||
    withoutNamespaces() ||
    withoutContainers()
  );
}

export class Kubernetes {
  /** The working directory for commands. It links to the checkout's `packaging`. */
  readonly directory: string = mkdtempSync(join(tmpdir(), "quorate-kubernetes-"));
  plane!: ControlPlane;
  kubelet!: Kubelet;
  readonly #network: NamespacedNetwork = new NamespacedNetwork();

  async start(): Promise<void> {
    symlinkSync(join(import.meta.dirname, "../../packaging"), join(this.directory, "packaging"));
    this.plane = new ControlPlane(this.#network.ownAddress, this.directory);
    await this.plane.start();
    this.kubelet = new Kubelet(this.plane, this.#network, this.directory);
  }

  /** Runs a shell command and resolves with its output. Throws unless it exits with `code`. */
  async type(command: string, code = 0): Promise<string> {
    // Emulate `kubectl exec`, because the mock kubelet has no exec endpoint.
    const programs = `
      helm() { command ${line(pathOf("helm"))} "$@"; }
      kubectl() {
        if [ "$1" = exec ]; then pod=$2; shift 3; ${line(this.kubelet.execScripts)}/$pod "$@"
        else command ${line(pathOf("kubectl"))} "$@"; fi
      }`;
    // Use a clean environment, so that the user's own settings cannot select another cluster.
    const { PATH, GOGC } = process.env;
    const env = { PATH, GOGC, HOME: this.directory, KUBECONFIG: this.plane.kubeconfig };
    const shell = new RunningCommand("sh", ["-ec", `${programs}\n${command}`], { cwd: this.directory, env });
    assert.equal((await shell.end()).code, code, `${command}\n${shell.output}`);
    return shell.output;
  }

  /** Waits until the StatefulSet has as many pods as it should, all of them ready and of its present template. */
  async untilSettled(name: string, namespace = "default"): Promise<void> {
    await until(
      `the pods of ${name} are ready`,
      async () => {
        assert.deepEqual(this.kubelet.problems, []);
        const path = `/apis/apps/v1/namespaces/${namespace}/statefulsets/${name}`;
        const { metadata, spec, status } = (await this.plane.call<StatefulSet>("GET", path))!;
        const counts = [status.replicas, status.readyReplicas ?? 0, status.updatedReplicas ?? 0];
        return status.observedGeneration === metadata.generation && counts.every((count) => count === spec.replicas);
      },
      ROLLOUT_MS,
    );
  }

  /** Runs a scenario. On failure, appends the tail of the latest pods' log output to the error. */
  async during(scene: () => Promise<void>): Promise<void> {
    try {
      await scene();
    } catch (error) {
      const latest = new Map(this.kubelet.pods.map((each) => [each.pod.metadata.name, each.container.process.log]));
      const logs = [...latest].map(([name, log]) => `--- ${name} wrote:\n${log.slice(-LOG_CHARACTERS_SHOWN)}`);
      throw new Error(`${(error as Error).stack}\n${logs.join("\n")}`, { cause: error });
    }
  }

  async dispose(): Promise<void> {
    await this.kubelet?.stop();
    await this.plane?.stop();
    this.#network.dispose();
    rmSync(this.directory, { recursive: true, force: true });
  }
}
