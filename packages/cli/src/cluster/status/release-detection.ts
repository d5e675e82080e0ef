/**
 * Determines which server and release a member runs, for the VERSION column of `quorate cluster status`. The Status RPC cannot tell,
 * because Quorate returns there the etcd version whose API it implements. Since 1.0.0, Quorate's self-report contains its release.
 * Without a self-report, the gRPC services that the member offers distinguish etcd from Quorate.
 */
import { StatusRequest } from "@quorate/api/messages";
import type { ReportedMember } from "@quorate/health";
import { VERSIONS } from "@quorate/membership";
import type { Endpoint } from "../connection/endpoint-client.ts";

/** Returns the release of a member from its self-report, or from what an observer has relayed; "" if neither is available. */
export function reportedRelease({ report, etcdVersion }: Pick<ReportedMember, "report" | "etcdVersion">): string {
  if (report !== null) return `Quorate ${report.version}`;
  return etcdVersion === null ? "" : unprobedRelease(etcdVersion);
}

/** Resolves with the release of a member that has returned no self-report. `apiVersion` is from its Status response. Never rejects. */
export async function probeRelease(endpoint: Endpoint, apiVersion: string): Promise<string> {
  const [isQuorate, hasReports] = await Promise.all([
    offersService(endpoint, "quorate.KV"),
    offersService(endpoint, "quorate.Diagnosis"),
  ]);
  if (isQuorate === null) return unprobedRelease(apiVersion);
  if (!isQuorate) return `etcd ${apiVersion}`;
  return hasReports === false ? "Quorate < 1.0.0" : "Quorate";
}

function unprobedRelease(apiVersion: string): string {
  return `etcd ${apiVersion}${apiVersion === VERSIONS.etcd ? " or Quorate" : ""}`;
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
