/**
 * Scales the Helm chart by Helm and by kubectl in turn, in a test Kubernetes. A client writes through the Service throughout,
 * and no acknowledged write is lost. tests/kubernetes-nodes/chart.test.ts follows the whole guide under a real kubelet.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { until } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { Writer } from "../operations/simulated-machines.ts";
import { CHART, IMAGE, Kubernetes, MANIFEST, QUICK, shown, withoutKubernetes } from "./kubernetes.ts";

/** Pods use the checkout's compile cache, because each new volume would get its own. rollout.test.ts keeps that default. */
const CACHED = "--set env.NODE_COMPILE_CACHE=/opt/checkout/node_modules/.cache/quorate";

describe("the Helm chart in Kubernetes", { skip: withoutKubernetes(), timeout: 480_000 }, () => {
  let kubernetes: Kubernetes;
  let writer: Writer;
  before(async () => {
    kubernetes = new Kubernetes();
    await kubernetes.start();
  });
  after(async () => {
    await writer?.stop();
    await kubernetes.dispose();
  });

  const type = (command: string, code?: number): Promise<string> => kubernetes.type(command, code);
  const scale = (count: number): Promise<string> => type(`kubectl scale statefulset quorate --replicas ${count}`);
  const loss = (pod: string): string => `kubectl delete --wait=false pvc/data-${pod} pod/${pod}`;

  /** Waits until the members are the first `count` pods and all are voters. Returns their IDs by name. */
  async function untilMembers(count: number): Promise<Map<string, string>> {
    await kubernetes.untilSettled("quorate");
    const wanted = Array.from({ length: count }, (_, ordinal) => `quorate-${ordinal}`);
    return until(`the members are ${wanted}`, async () => {
      const list = await type("kubectl exec quorate-0 -- quorate ctl member list").catch(() => "");
      const rows = list
        .trim()
        .split("\n")
        .map((row) => row.split(", "));
      const names = rows.map(([, , name, , , isLearner]) => (isLearner === "false" ? name : "a learner"));
      return names.sort().join() === wanted.join() && new Map(rows.map(([id, , name]) => [name!, id!]));
    });
  }

  /** Runs `what`, and waits until each of these pods has been replaced. */
  async function replacing(names: readonly string[], what: () => Promise<unknown>): Promise<void> {
    const old = names.map((name) => kubernetes.kubelet.pod(name));
    await what();
    await until(`${names} are there again`, () => names.every((name) => !old.includes(kubernetes.kubelet.pod(name))));
  }

  let members: Map<string, string>;
  let hasFailed = false;

  /** Defines a scenario. Afterwards there must be `count` members, of which only those in `anew` are new. */
  function scenario(name: string, count: number, anew: readonly number[], scene: () => Promise<unknown>): void {
    it(name, async (t) => {
      if (hasFailed) return t.skip("an earlier day has failed");
      hasFailed = true;
      await kubernetes.during(async () => {
        await scene();
        const morning = members;
        members = await untilMembers(count);
        const fresh = [...members].filter(([name, id]) => morning?.get(name) !== id).map(([name]) => name);
        assert.deepEqual(
          fresh.sort(),
          anew.map((ordinal) => `quorate-${ordinal}`),
        );
        await writer.verify(t);
      });
      hasFailed = false;
    });
  }

  it("renders objects that the API server accepts with all values set, and pods that suit restricted namespaces", async () => {
    const values = {
      replicas: 5,
      clients: { names: ["store.example.com"] },
      imagePullSecrets: [{ name: "registry" }],
      storage: { className: "fast" },
      affinity: { nodeAffinity: {} },
      nodeSelector: { disk: "ssd" },
      tolerations: [{ key: "store", operator: "Exists" }],
      podAnnotations: { "prometheus.io/port": "2381" },
      priorityClassName: "high",
      serviceAccountAnnotations: { "eks.amazonaws.com/role-arn": "arn:aws:iam::1:role/backups" },
      podSecurityContext: { runAsUser: 1_000_680_000, fsGroup: "auto" },
      terminationGracePeriodSeconds: 31_536_000,
      extraEnv: [{ name: "AWS_REGION", valueFrom: { configMapKeyRef: { name: "s3", key: "region" } } }],
      extraVolumes: [{ name: "scratch", emptyDir: { medium: "Memory" } }],
      extraVolumeMounts: [{ name: "scratch", mountPath: "/tmp/" }],
    };
    await type(
      "kubectl create namespace strict; kubectl label namespace strict pod-security.kubernetes.io/warn=restricted",
    );
    const apply = "kubectl apply -n strict --dry-run=server --validate=strict --warnings-as-errors -f";
    await type(`echo '${JSON.stringify(values)}' | helm template all ${CHART} ${IMAGE} -n strict -f - | ${apply} -`);
    await type(`helm template quorate ${CHART} ${IMAGE} -n strict | ${apply} -`);
    if (!without("helm 4.0")) {
      // The chart renders its hook only when it can query the cluster. The hook's pod needs an existing service
      // account.
      await type(`kubectl create serviceaccount quorate.replicas -n strict
        helm template quorate ${CHART} ${IMAGE} -n strict --dry-run=server > all.yaml; grep -q pre-rollback all.yaml; ${apply} all.yaml`);
      const nodeSelectorTerms = [
        { matchExpressions: [{ key: "kubernetes.io/arch", operator: "In", values: ["arm64"] }] },
      ];
      const nodeAffinity = { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms } };
      const placement = JSON.stringify({ affinity: { nodeAffinity, podAntiAffinity: {} } });
      const affinity = await type(`echo '${placement}' |
        helm template quorate ${CHART} ${IMAGE} -n strict --dry-run=server -f - --show-only templates/replicas-hook.yaml > hook.yaml
        ${apply} hook.yaml 2>/dev/null -o 'jsonpath={.items[?(@.kind=="Pod")].spec.affinity}'`);
      assert.deepEqual(JSON.parse(affinity), { nodeAffinity });
    }
    await type(`${MANIFEST} | ${apply} -`);
    assert.match(await type(`${apply} packaging/kubernetes.yaml`, 1), /image: Required value/);
  });

  it("leaves the objects of a release named quorate-replicas alone when its hook runs", async () => {
    // No member has to run for this.
    for (const name of ["quorate-replicas-0", "quorate-0"]) kubernetes.kubelet.broken.add(name);
    const install = `${CHART} ${IMAGE} --namespace pair --create-namespace --set replicas=1`;
    await type(`helm install quorate ${install}; helm install quorate-replicas ${install}`);
    await type("helm rollback quorate 1 --namespace pair");
    await type("kubectl get --namespace pair serviceaccount,role,rolebinding quorate-replicas");
    await type("helm uninstall --namespace pair quorate quorate-replicas");
    await type("kubectl wait --for=delete --namespace pair --timeout=2m pod --all");
    kubernetes.kubelet.broken.clear();
  });

  scenario(
    "forms a cluster of three, which a client with a certificate reaches by the Service's name",
    3,
    [0, 1, 2],
    async () => {
      await type(
        `${shown(`helm install quorate ${CHART} --set image=registry.example.com/quorate:2.0.0`)} ${QUICK} ${CACHED}`,
      );
      await kubernetes.untilSettled("quorate");
      assert.match(await type(shown("kubectl exec quorate-0 -- quorate cluster status")), /3 voting members/);
      await type(shown("(umask 077; kubectl exec quorate-0 -- quorate cluster client app --out - > app.pem)"));
      await type(shown("kubectl create secret generic app-quorate --from-file app.pem"));
      const port = await kubernetes.kubelet.services.proxy("quorate", "default", 2379);
      const file = join(kubernetes.directory, "app.pem");
      // The test runs outside the cluster, so it cannot resolve the pods' names.
      writer = new Writer([`https://127.0.0.1:${port}`], {
        file,
        tls: { serverName: "quorate.default.svc" },
        discover: false,
      });
    },
  );

  scenario("grows to five", 5, [3, 4], () =>
    type(shown(`helm upgrade quorate ${CHART} --reuse-values --set replicas=5`)),
  );

  scenario("keeps its secret, its size and its pods at helm upgrade", 5, [], async () => {
    const state = "kubectl get secret/quorate-join statefulset/quorate -o jsonpath='{..data} {..metadata.generation}'";
    const before = await type(state);
    await type(shown(`helm upgrade quorate ${CHART} --reuse-values`));
    assert.equal(await type(state), before);
    const rendered = `helm template quorate ${CHART} ${IMAGE} --show-only templates/secret.yaml | kubectl apply -f -`;
    assert.match(await type(rendered, 1), /field is immutable/);
  });

  scenario("keeps its size at a rollback of that upgrade", 5, [], () => type(shown("helm rollback quorate")));

  scenario("shrinks to three by kubectl, which an upgrade and its rollback do not undo", 3, [], async () => {
    await scale(3);
    const upgrade = `helm upgrade quorate ${CHART} --reuse-values`;
    assert.match(await type(upgrade), /replicas is 5, but the StatefulSet was scaled to 3/);
    await type(`${upgrade}; helm rollback quorate`);
  });

  scenario("shrinks to one by Helm, which overrides kubectl", 1, [], () =>
    type(`helm upgrade quorate ${CHART} --reuse-values --set replicas=1`),
  );
  scenario("grows again by kubectl and a rollback, on the volumes of members that have left", 3, [1, 2], async () => {
    await scale(2);
    await type("helm rollback quorate");
    assert.doesNotMatch(await type("kubectl get pods,serviceaccounts,roles,rolebindings"), /quorate[.-]replicas/);
  });

  scenario("readmits a killed pod at another address", 3, [], () =>
    replacing(["quorate-1"], async () => {
      kubernetes.kubelet.pod("quorate-1").container.kill();
      await type("kubectl delete --wait=false pod/quorate-1");
    }),
  );

  scenario(
    "replaces the first pod's member after its volume is lost, without bootstrapping a second cluster",
    3,
    [0],
    () => replacing(["quorate-0"], () => type(loss("quorate-0"))),
  );

  scenario("scales to zero replicas, and resumes with the same members", 3, [], async () => {
    await scale(0);
    await kubernetes.untilSettled("quorate");
    await scale(3);
  });

  it("does not delay the deletion of the StatefulSet in the foreground", () =>
    kubernetes.during(async () => {
      await writer.stop();
      await type("kubectl delete statefulset quorate --cascade=foreground --timeout=2m");
    }));

  it("does not delay the deletion of its namespace", () =>
    kubernetes.during(async () => {
      await type(`helm install doomed ${CHART} ${IMAGE} --namespace doomed --create-namespace ${QUICK} ${CACHED}`);
      await kubernetes.untilSettled("doomed-quorate", "doomed");
      await type("kubectl delete namespace doomed --wait=false");
      await type(
        "kubectl wait --for=delete --namespace doomed --timeout=2m pod/doomed-quorate-0 pod/doomed-quorate-1 pod/doomed-quorate-2",
      );
    }));
});
