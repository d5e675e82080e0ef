/** Asks the `quorate cluster up` of the working directory which of its members have exited. */
import { resolve } from "node:path";
import { clientUrl, hasData, readClusterConfig } from "../connection/cluster-config.ts";
import { optionalSupervisor } from "../connection/control-api.ts";
import { DIRECTORY_DEFAULT } from "../connection/suggested-commands.ts";
import type { StatusReport } from "./status-report.ts";

/** Returns the IDs of the members that the `cluster up` of the working directory can start again. */
export async function restartableMembers(report: StatusReport | null): Promise<readonly string[]> {
  const silent = report?.members.filter(({ kind }) => kind === "silent") ?? [];
  const directory = resolve(DIRECTORY_DEFAULT);
  // Without an answer the members are still reported as down, only with the general advice.
  const control = silent.length === 0 ? null : await optionalSupervisor(directory);
  if (control === null) return [];
  const exited = await control.exitedMembers().catch((): readonly string[] => []);
  const failed = await control.failedMembers().catch((): readonly string[] => []);
  const urls = (readClusterConfig(directory)?.members ?? [])
    .filter((member) => exited.includes(member.name) && !failed.includes(member.name) && hasData(directory, member))
    .map(clientUrl);
  return silent.filter(({ clientUrls }) => clientUrls.some((url) => urls.includes(url))).map(({ id }) => id);
}
