/**
 * Determines which server and release a member runs, for the VERSION column of `quorate cluster status`. The Status RPC cannot tell,
 * because Quorate returns there the etcd version whose API it implements. Since 1.0.0, Quorate's self-report contains its release.
 * A member without the self-report service is etcd or Quorate 0.1, which gRPC cannot tell apart if their API version is the same.
 */
import { StatusRequest } from "@quorate/api/messages";
import type { ReportedMember } from "@quorate/health";
import type { Endpoint } from "../connection/endpoint-client.ts";

/** The etcd version that Quorate 0.1 returns in its Status response. */
const QUORATE_0_1_API_VERSION = "3.7.1";

/** Returns the release of a member from its self-report, or from what an observer has relayed; "" if neither is available. */
export function reportedRelease({ report, etcdVersion }: Pick<ReportedMember, "report" | "etcdVersion">): string {
  if (report !== null) return `Quorate ${report.version}`;
  return etcdVersion === null ? "" : etcdRelease(etcdVersion);
}

/** Resolves with the release of a member that has returned no self-report. `apiVersion` is from its Status response. Never rejects. */
export async function probeRelease(endpoint: Endpoint, apiVersion: string): Promise<string> {
  const hasReports = await offersService(endpoint, "quorate.Diagnosis");
  if (hasReports === null) return `etcd ${apiVersion} or Quorate`;
  return hasReports ? "Quorate" : etcdRelease(apiVersion);
}

function etcdRelease(apiVersion: string): string {
  return `etcd ${apiVersion}${apiVersion === QUORATE_0_1_API_VERSION ? " (or Quorate 0.1)" : ""}`;
}

/**
 * Resolves with whether the server offers the gRPC service, or with null if the call fails for another reason. The call names a method
 * that does not exist, so it has no effect, and the error states whether the service or only the method is unknown.
 */
async function offersService(endpoint: Endpoint, service: string): Promise<boolean | null> {
  const message = await endpoint.call(`/${service}/NoSuchMethod`, StatusRequest, StatusRequest, {}).then(
    () => "",
    (error: Error) => error.message,
  );
  if (message.includes("unknown service")) return false;
  return message.includes("unknown method") ? true : null;
}
