/** Asks the `quorate cluster up` of the working directory which of its members have exited. */
import { resolve } from "node:path";
import { clientUrl, readClusterConfig } from "../local/cluster-config.ts";
import { connectToSupervisor } from "../local/control-api.ts";
import { DIRECTORY_DEFAULT } from "../suggested-commands.ts";
import type { StatusReport } from "./status-report.ts";

/** Returns the IDs of the members that the `cluster up` of the working directory can start again. */
export async function restartableMembers(report: StatusReport | null): Promise<readonly string[]> {
  const silent = report?.members.filter(({ kind }) => kind === "silent") ?? [];
  const directory = resolve(DIRECTORY_DEFAULT);
  const control = silent.length === 0 ? null : await connectToSupervisor(directory);
  if (control === null) return [];
  const exited = await control.restartableMembers().catch((): readonly string[] => []);
  const urls = (readClusterConfig(directory)?.members ?? [])
    .filter((member) => exited.includes(member.name))
    .map(clientUrl);
  return silent.filter(({ clientUrls }) => clientUrls.some((url) => urls.includes(url))).map(({ id }) => id);
}
