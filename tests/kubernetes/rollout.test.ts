/**
 * Upgrades under Kubernetes' own StatefulSet controller, beginning with the chart and the image of the last release. No
 * member stops for a rollout unless the two others run, and a client loses no acknowledged write.
 */
import assert from "node:assert/strict";
import { chmodSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { until } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { Writer } from "../operations/simulated-machines.ts";
import { LAST_RELEASE, release, withoutReleases } from "../upgrades/release-builder.ts";
import { line } from "./container.ts";
import { CHART, IMAGE, Kubernetes, MANIFEST, QUICK, shown, withoutKubernetes } from "./kubernetes.ts";

const UPGRADE = `helm upgrade quorate ${CHART} --reuse-values`;

describe("a rollout", { skip: withoutKubernetes() || withoutReleases(LAST_RELEASE), timeout: 540_000 }, () => {
  let kubernetes: Kubernetes;
  let writer: Writer | undefined;
  before(async () => {
    kubernetes = new Kubernetes();
    await kubernetes.start();
    const earlier = release(LAST_RELEASE);
    // The pods' users have to read it.
    chmodSync(join(earlier, "../.."), 0o755);
    kubernetes.kubelet.images.set("quorate:earlier", earlier).set("quorate:missing", null);
    const checkout = line(join(import.meta.dirname, "../.."));
    await type(`mkdir earlier; git -C ${checkout} archive ${LAST_RELEASE} packaging | tar -x -C earlier`);
  });
  after(async () => {
    await writer?.stop();
    await kubernetes.dispose();
  });

  const type = (command: string, code?: number): Promise<string> => kubernetes.type(command, code);
  const pod = (ordinal: number) => kubernetes.kubelet.pod(`quorate-${ordinal}`);

  async function crash(ordinal: number): Promise<void> {
    kubernetes.kubelet.broken.add(`quorate-${ordinal}`);
    pod(ordinal).container.kill();
    await type(`kubectl wait --for=condition=Ready=false --timeout=2m pod/quorate-${ordinal}`);
  }

  async function untilDelaysStop(ordinal: number): Promise<void> {
    const { container } = pod(ordinal);
    await until(`quorate-${ordinal} delays its stop`, () => {
      assert.ok(container.isRunning, `quorate-${ordinal} has stopped`);
      return /this member delays its stop.*quorate-0/.test(container.process.log);
    });
    await writer?.untilWritten();
  }

  async function untilAllStopped(): Promise<void> {
    const running = () => kubernetes.kubelet.pods.filter(({ container }) => container.isRunning);
    await until("all pods have stopped", () => running().length === 0).catch((error: Error) => {
      const states = running().map(({ pod, container }) => `${pod.metadata.name}: ${container.threadStates()}`);
      throw new Error([error.message, ...states].join("\n"), { cause: error });
    });
  }

  let hasFailed = false;

  /** Defines a test. After `scene`, all pods may run again, and the rollout must finish unaided. */
  function step(name: string, scene: () => Promise<unknown>): void {
    it(name, async (t) => {
      if (hasFailed) return t.skip("an earlier step has failed");
      hasFailed = true;
      await kubernetes.during(async () => {
        const { kubelet } = kubernetes;
        await scene();
        kubelet.broken.clear();
        await kubernetes.untilSettled("quorate");
        const unsafe = kubelet.stops.splice(0).filter(({ running }) => running.length < 2);
        assert.deepEqual(unsafe, []);
        await writer?.verify(t);
      });
      hasFailed = false;
    });
  }

  it("after kubectl scale can be rolled back to a revision without the hook", async () => {
    // No member has to run for this.
    for (let ordinal = 0; ordinal < 5; ordinal++) kubernetes.kubelet.broken.add(`quorate-${ordinal}`);
    const scale = "kubectl scale statefulset quorate --replicas 5";
    const replicasAfter = async (command: string): Promise<string> => {
      await type(command);
      return type("kubectl get statefulset quorate -o jsonpath={.spec.replicas}");
    };
    assert.equal(
      await replicasAfter(
        `helm install quorate earlier/${CHART} ${IMAGE} --set skipReplicasHook=true; ${scale}; ${UPGRADE} --set skipReplicasHook=false`,
      ),
      "5",
    );
    assert.equal(await replicasAfter("helm rollback quorate"), "3");
    if (!without("helm 4.0")) {
      // That revision has no hook.
      assert.match(await type(`${scale}; helm rollback quorate 1`, 1), /conflict.*\.spec\.replicas/);
      assert.equal(await replicasAfter(shown("helm rollback quorate 1 --force-conflicts")), "3");
      assert.equal(
        await replicasAfter(`${scale}; ${shown("helm rollback quorate 2 --no-hooks --force-conflicts")}`),
        "5",
      );
    }
    await type("helm uninstall quorate; kubectl wait --for=delete --timeout=2m pod --all; kubectl delete pvc --all");
    kubernetes.kubelet.broken.clear();
  });

  step("begins with the last release, whose pods run without --keep-quorum", async () => {
    await type(
      `cp -r earlier/${CHART} unguarded; sed -i '/name: ETCD_KEEP_QUORUM/,+1d' unguarded/templates/stateful-set.yaml`,
    );
    await type(`helm install quorate ./unguarded --set image=quorate:earlier,clients.tls=false ${QUICK}`);
    await kubernetes.untilSettled("quorate");
    const port = await kubernetes.kubelet.services.proxy("quorate", "default", 2379);
    writer = new Writer([`http://127.0.0.1:${port}`], { discover: false });
    await writer.untilWritten();
  });

  step("from those pods pauses when a member goes down in the middle of it", async () => {
    const [second, third] = [pod(1), pod(2)];
    kubernetes.kubelet.broken.add("quorate-2");
    await type(`helm upgrade quorate ${CHART} ${IMAGE} --set clients.tls=false ${QUICK}`);
    await until("quorate-2 is replaced", () => pod(2) !== third);
    await crash(0);
    kubernetes.kubelet.broken.delete("quorate-2");
    await until("quorate-2 is in the quorum, and not ready", async () => {
      const answer = await fetch(`http://${pod(2).host.address}:2381/readyz`).catch(() => null);
      return /linearizable_read ok.*the rollout waits for quorate-0/s.test((await answer?.text()) ?? "");
    });
    await writer!.untilWritten();
    assert.equal(second.deadlineMs, null, "quorate-1 is not deleted");
  });

  step("waits for a member that is down, and continues when that member's pod is deleted", async () => {
    await crash(0);
    await type(
      `echo bundle > ca.pem; ${shown("kubectl create configmap s3-ca --from-file ca.pem")}
       cat > more.yaml <<END\n${shown(
         "env: { AWS_CA_BUNDLE: /etc/s3-ca/ca.pem }\n" +
           "extraVolumes: [{ name: s3-ca, configMap: { name: s3-ca } }]\n" +
           "extraVolumeMounts: [{ name: s3-ca, mountPath: /etc/s3-ca }]",
       )}\nEND
       ${UPGRADE} -f more.yaml --set podSecurityContext.runAsUser=1234`,
    );
    await untilDelaysStop(2);
    await type(shown("kubectl delete pod quorate-0"));
  });

  step("has left pods with another user, a temporary directory and a CA bundle", async () => {
    const said = await type(`kubectl exec quorate-1 -- sh -c 'id -u; cat "$AWS_CA_BUNDLE"; mktemp'`);
    assert.match(said, /^1234\nbundle\n\/tmp\/tmp\./);
  });

  step("to an image that does not start is undone by a rollback", async () => {
    const { container } = pod(2);
    await type(`${UPGRADE} --set image=quorate:missing`);
    await until("quorate-2 has stopped", () => !container.isRunning);
    await writer!.untilWritten();
    await type("helm rollback quorate; kubectl rollout status statefulset quorate");
  });

  step("that is rolled back while it waits stops one of the two waiting members at a time", async () => {
    const third = pod(2);
    kubernetes.kubelet.broken.add("quorate-2");
    const ids = ["runAsUser", "runAsGroup", "fsGroup"].map((field) => `podSecurityContext.${field}=auto`);
    await type(`${UPGRADE} --set ${ids}`);
    await until("quorate-2 is replaced", () => pod(2) !== third);
    await crash(0);
    kubernetes.kubelet.broken.delete("quorate-2");
    await untilDelaysStop(1);
    assert.equal(await type("kubectl exec quorate-2 -- id -u"), "1000680000\n");
    await type("helm rollback quorate");
    await untilDelaysStop(2);
  });

  step("does not delay helm uninstall, and packaging/kubernetes.yaml can take over the name", async () => {
    await writer!.stop();
    writer = undefined;
    await crash(0);
    await type("helm uninstall quorate");
    await untilAllStopped();
    await type(`kubectl delete pvc --all; ${MANIFEST} | kubectl apply -f -`);
    kubernetes.kubelet.stops.length = 0;
  });

  step("by kubectl waits too, until SIGINT, and does not delay scaling to 0", async () => {
    await crash(0);
    await type("kubectl rollout restart statefulset quorate");
    await untilDelaysStop(2);
    const { container } = pod(2);
    shown("kubectl exec quorate-2 -- sh -c 'kill -INT $(pidof quorate)'");
    container.runBeside("kill -INT $(pidof quorate)");
    await until("quorate-2 is replaced", () => pod(2).container !== container);
    await type("kubectl scale statefulset quorate --replicas 0");
    await untilAllStopped();
    await kubernetes.untilSettled("quorate");
    kubernetes.kubelet.stops.length = 0;
    // Kubernetes would reject a change of the volumes' size, in either direction.
    await type(`cd earlier; ${MANIFEST} | kubectl apply --dry-run=server -f -`);
  });
});
