import assert from "node:assert/strict";
import { test } from "node:test";
import type { Finding } from "@quorate/health";
import { adviceAfterRefusal, withKubeadmAdvice } from "./kubeadm-advice.ts";
import type { KubeadmMember } from "./kubeadm-member.ts";

function underKubeadm(more: Partial<Finding>): Finding {
  const findings: Finding[] = [{ kind: "unreachable", severity: "degraded", title: "cp2 does not answer.", ...more }];
  const quorum = { voters: 3, needed: 2, reachable: 2, survives: 0 };
  return withKubeadmAdvice({ health: "degraded", findings, quorum, leadership: "" }).findings[0]!;
}

test("a replacement becomes a removal and a join, and keeps its condition", () => {
  const { advice, brief, clusterCommand } = underKubeadm({
    advice: "If it is lost for good, replace it (--with ADDRESS names another machine):",
    brief: { advice: "Replace it only if it is lost for good:" },
    clusterCommand: "replace cp2",
  });
  assert.equal(clusterCommand, "remove cp2");
  assert.match(advice!, /^If it is lost for good, replace it\. Under kubeadm, .*kubeadm join --control-plane.*:$/);
  assert.match(brief!.advice, /^Replace it only if it is lost for good\. Under kubeadm, /);
});

test("a join takes the place of a resize", () => {
  const { advice, clusterCommand } = underKubeadm({ kind: "even-voters", clusterCommand: "resize ADDRESSES" });
  assert.equal(clusterCommand, undefined);
  assert.match(advice!, /^Under kubeadm, "kubeadm join --control-plane" adds a member/);
});

test("a member's own advice to replace it is followed by kubeadm's way", () => {
  const { advice } = underKubeadm({ kind: "waiting", title: "Run: quorate cluster replace 1f." });
  assert.match(advice!, /kubeadm join/);
});

test("lost data leads to the guide, unless the other members have it", () => {
  const emptied = underKubeadm({ kind: "began-empty", clusterCommand: "restore a.db --to latest" });
  assert.equal(emptied.clusterCommand, "restore a.db --to latest");
  assert.match(emptied.advice!, /kubeadm\.md has the steps for a lost disk/);

  assert.match(underKubeadm({ kind: "files-gone" }).advice!, /snapshot save FILE" on its node now\. .*lost disk/);
  assert.match(underKubeadm({ kind: "files-gone", clusterCommand: "replace cp2" }).advice!, /kubeadm join/);
});

test("a node whose member is down or has no data points to the other nodes", () => {
  assert.match(underKubeadm({ kind: "no-answer", severity: "down" }).advice!, /on the other control plane nodes/);

  const [advice] = adviceAfterRefusal("there is no data to recover from", {} as KubeadmMember);
  assert.match(advice!, /on the other control plane nodes/);
});

test("the advice for a split brain and for a rescue stays", () => {
  assert.equal(underKubeadm({ kind: "split", clusterCommand: "replace cp1" }).clusterCommand, "replace cp1");
  assert.equal(underKubeadm({ kind: "no-quorum", clusterCommand: "rescue" }).advice, undefined);
});
