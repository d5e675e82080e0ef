/** Tests how the Helm chart renders its values, without a cluster. scaling.test.ts deploys the chart. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { devNull } from "node:os";
import { join } from "node:path";
import { describe, it, test } from "node:test";
import { parse } from "yaml";
import { pathOf, without } from "../harness/programs.ts";

const ROOT = join(import.meta.dirname, "../..");
const CHART = join(ROOT, "packaging/helm/quorate");
const IMAGE = "--set=image=registry.example.com/quorate:1";

function helm(words: readonly string[], code = 0): string {
  const env = { ...process.env, KUBECONFIG: devNull };
  const { status, stdout, stderr } = spawnSync(pathOf("helm"), words, { encoding: "utf8", env });
  assert.equal(status, code, stdout + stderr);
  return code === 0 ? stdout : stderr;
}

function statefulSet(...flags: string[]): string {
  return helm(["template", "quorate", CHART, IMAGE, "--show-only=templates/stateful-set.yaml", ...flags]);
}

test("the chart has the version of the package", () => {
  const { version } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));
  const versions = readFileSync(join(CHART, "Chart.yaml"), "utf8").match(/^(version|appVersion): .*/gm);
  assert.deepEqual(versions, [`version: ${version}`, `appVersion: ${version}`]);
});

describe("the chart", { skip: without("helm") }, () => {
  it("passes helm lint", () => {
    helm(["lint", "--strict", CHART, IMAGE]);
  });

  it("has the same pods for any number of replicas", () => {
    const podsOf = (text: string): string => /^ {2}template:\n.*/ms.exec(text)![0];
    assert.equal(podsOf(statefulSet("--set=replicas=1")), podsOf(statefulSet()));
  });

  it("keeps the members on different nodes, unless another anti-affinity is given", () => {
    assert.match(
      statefulSet('--set-json=affinity={"nodeAffinity":{}}'),
      /nodeAffinity: {}\s+podAntiAffinity:\s+preferred/,
    );
    assert.deepEqual(statefulSet('--set-json=affinity={"podAntiAffinity":{}}').match(/podAnti.*/g), [
      "podAntiAffinity: {}",
    ]);
  });

  it("spreads the members over zones, unless other constraints are given", () => {
    assert.match(statefulSet(), /topologyKey: topology.kubernetes.io\/zone\s+whenUnsatisfiable: ScheduleAnyway/);
    const given = statefulSet('--set-json=topologySpreadConstraints=[{"topologyKey":"rack"}]');
    assert.deepEqual(given.match(/topologySpread.*/g), ['topologySpreadConstraints: [{"topologyKey":"rack"}]']);
  });

  it("passes large numbers on as they were written", () => {
    assert.match(statefulSet('--set-json=env={"ETCD_QUOTA_BACKEND_BYTES":8589934592}'), /value: "8589934592"\n/);
  });

  it("turns on continuous backup with the values of the guide", () => {
    const guide = readFileSync(join(ROOT, "docs/guides/kubernetes.md"), "utf8");
    const { env } = parse(/^env:\n {2}ETCD_BACKUP_TO[^`]*/m.exec(guide)![0]);
    assert.match(statefulSet(`--set-json=env=${JSON.stringify(env)}`), /"ETCD_BACKUP_CONTINUOUS"\s+value: "10s"\n/);
  });

  it("sets no user or group IDs on OpenShift unless they are given", () => {
    const openShift = "--api-versions=security.openshift.io/v1";
    assert.match(statefulSet(), /"fsGroup":2379,.*"runAsGroup":2379,.*"runAsUser":2379/);
    assert.doesNotMatch(statefulSet(openShift), /"(fsGroup|runAsGroup|runAsUser)"/);
    assert.match(
      statefulSet(openShift, "--set-json=podSecurityContext.runAsUser=1000680000"),
      /"runAsUser":1000680000/,
    );
  });

  it("requests the volume size that the docs calculate, or the given size", () => {
    assert.match(statefulSet(), /storage: "24Gi"/);
    assert.match(statefulSet("--set=storage.size=10Gi"), /storage: "10Gi"/);
  });

  it("omits its hook for render-only tools, which would apply the hook's Role permanently", () => {
    assert.doesNotMatch(helm(["template", "quorate", CHART, IMAGE]), /helm.sh\/hook/);
  });

  it("requires an image, because a bare name would be pulled from Docker Hub", () => {
    assert.match(helm(["template", "quorate", CHART], 1), /--set image=REGISTRY/);
  });

  it("creates no Secret if one is given", () => {
    const objects = helm(["template", "quorate", CHART, IMAGE, "--set=existingSecret=ours"]);
    assert.doesNotMatch(objects, /kind: Secret/);
    assert.match(objects, /secretKeyRef: { name: "ours"/);
  });

  it("rejects unknown values, too many members, and a name that is invalid for pods", () => {
    assert.match(helm(["template", "quorate", CHART, IMAGE, "--set=replicaCount=5"], 1), /replicaCount/);
    assert.match(helm(["template", "quorate", CHART, IMAGE, "--set=replicas=8"], 1), /replicas/);
    assert.match(helm(["template", "my.store", CHART, IMAGE], 1), /my.store-quorate cannot be the name of the pods/);
  });
});
