/**
 * Metrics about observers (read replicas outside the Raft membership). A member reports how many are connected, and an
 * observer reports its replication lag.
 */
import type { MemberView } from "@quorate/member";
import { NO_NODE } from "@quorate/raft";
import type { MetricsRegistry } from "./exposition.ts";

export function watchObservers(
  registry: MetricsRegistry,
  member: Pick<MemberView, "replicationSender" | "id" | "isObserver" | "upstream">,
): void {
  const { replicationSender: feeds, upstream } = member;
  const gauge = (name: string, help: string, read: () => number | boolean): void =>
    registry.sampled("gauge", name, help, () => Number(read()));
  gauge(
    "quorate_is_observer",
    "1 if this process is an observer (a non-voting read replica).",
    () => member.isObserver,
  );
  if (upstream === null) {
    gauge(
      "quorate_observers_connected",
      "Observers (read replicas) connected to this member.",
      () => feeds.observers.length,
    );
    gauge(
      "quorate_observers_fed",
      "Observers that replicate from this member.",
      () => feeds.observers.filter(({ source }) => source === member.id).length,
    );
    return;
  }
  gauge(
    "quorate_observer_has_source",
    "1 if this observer is replicating from a member.",
    () => upstream.sourceId !== NO_NODE,
  );
  gauge(
    "quorate_observer_entries_behind",
    "Entries that this observer lacks although a member had applied them an election timeout ago.",
    () => upstream.entriesBehind,
  );
  gauge(
    "quorate_observer_behind_seconds",
    "Replication lag: how long this observer has been lagging or without a source; 0 while it keeps up.",
    () => upstream.behindMs / 1000,
  );
  registry.sampled(
    "counter",
    "quorate_observer_databases_fetched_total",
    "Full database snapshots that this observer has fetched from members.",
    () => upstream.fetchedCount,
  );
}
