/**
 * Determines whether a member runs etcd or Quorate, and which release, for the VERSION column of `quorate cluster
 * status`.
 *
 * The Status RPC does not reveal this, because Quorate's response has the etcd version whose API it implements. Only
 * Quorate has the Report RPC, which returns its release.
 */
import { methods } from "@quorate/client/cluster";
import type { ReportedMember } from "@quorate/health";
import type { Endpoint } from "../connection/endpoint-client.ts";

/**
 * Returns a member's release, such as "Quorate 2.0.0". It comes from the member's own status report, or from the etcd
 * version that an observer has relayed. Returns "" if neither is available.
 */
export function reportedRelease({ report, etcdVersion }: Pick<ReportedMember, "report" | "etcdVersion">): string {
  if (report !== null) return `Quorate ${report.version}`;
  return etcdVersion === null ? "" : `etcd ${etcdVersion}`;
}

/**
 * Resolves with the release of a member that did not respond to Quorate's Report RPC. `apiVersion` is from the member's
 * Status response. Never rejects.
 */
export async function probeRelease(endpoint: Endpoint, apiVersion: string): Promise<string> {
  const hasReports = await offersService(endpoint, "quorate.Diagnosis");
  if (hasReports === null) return `etcd ${apiVersion} or Quorate`;
  return hasReports ? "Quorate" : `etcd ${apiVersion}`;
}

/**
 * Resolves with whether the server offers the gRPC service, or with null if the call fails for another reason. The call names a method
 * that does not exist, so it has no effect, and the error states whether the service or only the method is unknown.
 */
async function offersService(endpoint: Endpoint, service: string): Promise<boolean | null> {
  const message = await endpoint.call({ ...methods.status, path: `/${service}/NoSuchMethod` }, {}).then(
    () => "",
    (error: Error) => error.message,
  );
  if (message.includes("unknown service")) return false;
  return message.includes("unknown method") ? true : null;
}
