/** Corrects the advice for members of `quorate cluster up` that have exited: with their data they need only be started. */
import type { Diagnosis, Finding } from "@quorate/health";
import type { StatusReport } from "./status-report.ts";

/** Replaces `cluster replace` and `cluster rescue` by `cluster start`, where starting the members in `ids` is enough. */
export function withRestarts(diagnosis: Diagnosis, ids: readonly string[]): Diagnosis {
  const { reachable, needed } = diagnosis.quorum;
  const corrected = (found: Finding): Finding => {
    if (found.kind === "unreachable" && reachable >= needed && ids.includes(found.memberId ?? "")) {
      const advice = "Its process has exited, and the cluster works without it. Start it again:";
      return { ...found, advice, clusterCommand: "start" };
    }
    if (found.kind === "no-quorum" && ids.length > 0 && reachable + ids.length >= needed) {
      const advice = "Nothing can be written until more are back. Start those that have exited, which loses nothing:";
      return { ...found, advice, clusterCommand: "start" };
    }
    return found;
  };
  return { ...diagnosis, findings: diagnosis.findings.map(corrected) };
}

/** Mentions `cluster start` for a member on the loopback address, whose `cluster up` may have another directory. */
export function withRestartHints(diagnosis: Diagnosis, report: StatusReport | null): Diagnosis {
  const isLocal = report?.members.every(({ endpoint }) => endpoint.startsWith("127.0.0.1:")) === true;
  const hinted = (found: Finding): Finding =>
    isLocal && ["unreachable", "no-quorum"].includes(found.kind) && /^(replace|rescue)/.test(found.clusterCommand ?? "")
      ? {
          ...found,
          advice: `If "quorate cluster up" runs this cluster, use "quorate cluster start" with its --data-dir. ${found.advice}`,
        }
      : found;
  return { ...diagnosis, findings: diagnosis.findings.map(hinted) };
}
