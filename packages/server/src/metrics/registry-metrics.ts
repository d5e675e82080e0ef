/** The certificate registry's metrics, on a member or observer with the built-in CA. */
import type { MetricsRegistry } from "./exposition.ts";

/** The state that the metrics read. */
export interface RegistryView {
  readonly service: { readonly isSynced: boolean; readonly current: { readonly revocations: readonly unknown[] } };
  readonly gate: { readonly rejectedCount: number };
}

export function watchRegistry(metrics: MetricsRegistry, { service, gate }: RegistryView): void {
  metrics.sampled(
    "gauge",
    "quorate_certificate_registry_synced",
    "1 once the revocations of the voters have been fetched since the start; until then no client certificate is admitted.",
    () => Number(service.isSynced),
  );
  metrics.sampled(
    "gauge",
    "quorate_certificate_revocations",
    "Entries in the list of revocations.",
    () => service.current.revocations.length,
  );
  metrics.sampled(
    "counter",
    "quorate_revoked_connections_total",
    "Connections that were rejected or closed because their certificate is revoked.",
    () => gate.rejectedCount,
  );
}
