/** Corrects the advice for members of `quorate cluster up` that have exited: with their data they need only be started. */
import { resolve } from "node:path";
import type { Diagnosis, Finding } from "@quorate/health";
import { clientUrl, hasData, readClusterConfig } from "../local/cluster-config.ts";
import { connectToSupervisor } from "../local/control-api.ts";
import { DIRECTORY_DEFAULT } from "../suggested-commands.ts";
import type { StatusReport } from "./status-report.ts";

/** Returns the IDs of the members that the `cluster up` of the working directory can start again. */
export async function restartableMembers(report: StatusReport | null): Promise<readonly string[]> {
  const silent = report?.members.filter(({ kind }) => kind === "silent") ?? [];
  const directory = resolve(DIRECTORY_DEFAULT);
  const control = silent.length === 0 ? null : await connectToSupervisor(directory);
  if (control === null) return [];
  const exited = await control.exitedMembers().catch((): readonly string[] => []);
  const urls = (readClusterConfig(directory)?.members ?? [])
    .filter((member) => exited.includes(member.name) && hasData(directory, member))
    .map(clientUrl);
  return silent.filter(({ clientUrls }) => clientUrls.some((url) => urls.includes(url))).map(({ id }) => id);
}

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
