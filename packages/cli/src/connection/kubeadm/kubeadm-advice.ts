/**
 * What commands advise where Kubernetes is involved. kubeadm writes a member's manifest and certificates, so it is
 * `kubeadm join` that adds one, and a controller must not run while its store goes back in time.
 */
import { existsSync } from "node:fs";
import { type Diagnosis, type Finding, sentencesOf } from "@quorate/health";
import { KUBEADM_DIRECTORY, type KubeadmMember } from "./kubeadm-member.ts";

const GUIDE = "docs/guides/kubeadm.md";
const JOIN = '"kubeadm join --control-plane"';

export const KUBEADM_ADDITION: string = `Under kubeadm, ${JOIN} adds a member, after "kubeadm reset" on a node that had one (${GUIDE}).`;
const REPLACEMENT = `Under kubeadm, remove it, and then run ${JOIN} on its node after "kubeadm reset", or on a new one (${GUIDE}):`;

const LOST_DISK = `Under kubeadm, the manifest names the data directory, and ${GUIDE} has the steps for a lost disk.`;
const SAVE_NOW =
  'Only its process may still have its data: run "quorate ctl snapshot save FILE" on its node now. After a restore, end that process yourself.';
const ASK_OTHERS = `Under kubeadm, also run "quorate cluster status" on the other control plane nodes (${GUIDE}).`;

/** Matches advice that names a command which prints flags for `quorate serve`. */
const ADDS_MEMBER = /cluster (replace|resize)/;

const MANIFESTS = `${KUBEADM_DIRECTORY}/manifests`;
const CONTROL_PLANE = "kube-apiserver.yaml kube-controller-manager.yaml kube-scheduler.yaml";
const STALE_CACHES =
  "Warning: this is the store of Kubernetes. A controller that keeps running acts on its cache, and may start work that the restore has undone.";

/**
 * Replaces the advice of `cluster replace` and `cluster resize`, which print flags for `quorate serve`, and points from
 * lost data to kubeadm's guide.
 */
export function withKubeadmAdvice(diagnosis: Diagnosis): Diagnosis {
  return { ...diagnosis, findings: diagnosis.findings.map(forKubeadm) };
}

function forKubeadm(found: Finding): Finding {
  // A member that runs a cluster of its own rejoins with the manifest that it has.
  if (found.kind === "split") return found;

  const { clusterCommand = "", ...withoutCommand } = found;
  if (clusterCommand.startsWith("replace ")) {
    return { ...withSentence(found, REPLACEMENT), clusterCommand: clusterCommand.replace("replace", "remove") };
  }
  if (clusterCommand.startsWith("resize ")) return withSentence(withoutCommand, KUBEADM_ADDITION);

  const hasOnlyCopyInProcess = found.kind === "files-gone" && clusterCommand === "";
  if (hasOnlyCopyInProcess) return { ...found, advice: `${SAVE_NOW} ${LOST_DISK}`, brief: undefined };
  if (found.kind === "began-empty") return withSentence(found, LOST_DISK);

  // The manifest names only this node's member, so the others may well be running.
  if (found.kind === "no-answer" && found.severity === "down") return withSentence(found, ASK_OTHERS);

  const needsAddition = clusterCommand === "" && ADDS_MEMBER.test(sentencesOf(found));
  return needsAddition ? withSentence(found, KUBEADM_ADDITION) : found;
}

function withSentence(found: Finding, sentence: string): Finding {
  // Advice that leads to its command ends with a colon, perhaps after a remark on that command's flag.
  const extended = (advice = ""): string => `${advice.replace(/( \(--[^)]*\))?:$/, ".")} ${sentence}`.trim();
  const brief = found.brief && { ...found.brief, advice: extended(found.brief.advice) };
  return { ...found, advice: extended(found.advice), brief };
}

/** Returns the lines that say how to follow the advice in a recovery's refusal. */
export function adviceAfterRefusal(refusal: string, member: KubeadmMember): string[] {
  if (refusal.startsWith("start the member here")) return [startMemberLine(member)];
  if (refusal.startsWith("there is no data")) return [ASK_OTHERS];

  return ADDS_MEMBER.test(refusal) ? [KUBEADM_ADDITION] : [];
}

/** Returns the lines of a restore's plan that say what to stop first. `member` is null without kubeadm. */
export function stopControlPlaneLines(member: KubeadmMember | null): string[] {
  if (member === null) {
    const action = "First stop every kube-apiserver, kube-controller-manager and kube-scheduler";
    return [STALE_CACHES, `${action}, and start them afterwards (docs/guides/backup-and-restore.md).`];
  }

  const where = isControlPlaneAside() ? "every other control plane node, as on this one" : "every control plane node";
  return [
    STALE_CACHES,
    `First stop the control plane on ${where}, and wait until its processes are gone (${GUIDE}):`,
    `  (cd ${MANIFESTS} && mv ${CONTROL_PLANE} ..)`,
  ];
}

/** Returns the lines with which a restore of Kubernetes' store ends. */
export function startControlPlaneLines(member: KubeadmMember | null): string[] {
  if (member === null || !isControlPlaneAside()) {
    return [
      "When the store serves, start Kubernetes' control plane. Restart at once what has kept running, also operators.",
    ];
  }

  return [
    "When the store serves, start the control plane on every node on which you stopped it, and restart operators that have kept running:",
    `  (cd ${KUBEADM_DIRECTORY} && mv ${CONTROL_PLANE} manifests)`,
  ];
}

function isControlPlaneAside(): boolean {
  // The result only selects advice, so a file that cannot be seen counts as absent.
  const has = (directory: string): boolean => existsSync(`${directory}/kube-controller-manager.yaml`);
  return has(KUBEADM_DIRECTORY) && !has(MANIFESTS);
}

/** Returns the sentence that says how the stopped member is started. */
export function startMemberLine({ isMovedAside, manifestPath }: KubeadmMember): string {
  if (isMovedAside) return `Start it:  mv ${manifestPath} ${MANIFESTS}/`;

  return "The kubelet starts the member, which can take five minutes if it has failed repeatedly.";
}

/** Warns if the manifest may run etcd, which cannot start on the files that a recovery writes. */
export function imageWarnings({ image, manifestPath }: KubeadmMember): string[] {
  if (/quorate/i.test(image)) return [];

  return [
    `Warning: ${manifestPath} runs ${image}. If that is etcd, it exits on the new files: swap the image (${GUIDE}).`,
  ];
}
