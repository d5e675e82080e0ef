/** Corrects the advice for members of `quorate cluster up` that have exited: with their data they need only be started. */
import type { Diagnosis, Finding } from "@quorate/health";
import type { StatusReport } from "./status-report.ts";

/** Replaces `cluster replace` and `cluster rescue` by `cluster start`, where starting the members in `ids` is enough. */
export function withRestarts(diagnosis: Diagnosis, ids: readonly string[]): Diagnosis {
  const { reachable, needed } = diagnosis.quorum;
  const corrected = (found: Finding): Finding => {
    if (found.kind === "unreachable" && reachable >= needed && ids.includes(found.memberId ?? "")) {
      const advice = "Its process has exited, and the cluster works without it. Start it again:";
      return { ...found, advice, brief: undefined, clusterCommand: "start" };
    }
    if (found.kind === "no-quorum" && ids.length > 0 && reachable + ids.length >= needed) {
      const advice = "Nothing can be written until more are back. Start those that have exited, which loses nothing:";
      return { ...found, advice, brief: undefined, clusterCommand: "start" };
    }
    return found;
  };
  return { ...diagnosis, findings: diagnosis.findings.map(corrected) };
}

/** Mentions `cluster start` on a terminal, for exited members on the loopback address, whose `cluster up` may have another directory. */
export function withRestartHints(diagnosis: Diagnosis, report: StatusReport | null): Diagnosis {
  const isLocal = report?.members.every(
    ({ endpoint, kind, problem }) =>
      endpoint.startsWith("127.0.0.1:") && (kind !== "silent" || /refused/i.test(problem ?? "")),
  );
  const hinted = (found: Finding): Finding => {
    if (!isLocal || !["unreachable", "no-quorum"].includes(found.kind)) return found;
    if (!/^(replace|rescue)/.test(found.clusterCommand ?? "")) return found;
    const [start, otherwise] =
      found.kind === "unreachable"
        ? ["Start it again", "its data is lost for good, replace it"]
        : ["Nothing can be written until you start the others", "their data is lost for good, rescue the cluster"];
    const advice = `${start}: if "quorate cluster up" runs this cluster, use "quorate cluster start" with its --data-dir. Only if ${otherwise}:`;
    return { ...found, brief: { advice } };
  };
  return { ...diagnosis, findings: diagnosis.findings.map(hinted) };
}
