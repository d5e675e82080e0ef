/** The alert rules and the dashboard's queries under `promtool test rules`, in each label layout, beside a second cluster. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it, test } from "node:test";
import { parse, stringify } from "yaml";
import { pathOf, without } from "../harness/programs.ts";
import {
  CERTIFICATE,
  DAY_SECONDS,
  HEALTHY,
  histogram,
  inputOf,
  LAYOUTS,
  type Labels,
  type Layout,
  MINUTES,
  rising,
  type Samples,
  scraped,
} from "./series.ts";

interface Rule {
  readonly alert: string;
  readonly expr: string;
  readonly labels: Labels;
  readonly annotations: { readonly summary: string; readonly description: string };
}

const MONITORING = join(import.meta.dirname, "../../packaging/monitoring");
const ALERTS = join(MONITORING, "alerts.yml");
const RULES: readonly Rule[] = parse(readFileSync(ALERTS, "utf8")).groups.flatMap(
  ({ rules }: { rules: Rule[] }) => rules,
);
/** Both clusters have a target of this name, as when `instance` is the name of the pod. */
const INSTANCE = "m0";

interface Case {
  readonly alert: string;
  /** How the member differs from a healthy one. */
  readonly fires: Samples;
  /** Near misses, for which the alert must not fire. */
  readonly quiet: readonly Samples[];
  /** The alert's labels in addition to the target's, or null for a cluster-wide alert. */
  readonly labels: Labels | null;
  /** A cluster-wide alert's labels in addition to the cluster's. */
  readonly clusterLabels?: Labels;
  /** The alert's `$value` as its summary shows it. */
  readonly value?: string;
}

/** The member stops answering after ten minutes. */
const FAILS: Samples = { up: `1+0x10 0+0x${MINUTES}`, quorate_is_observer: "0+0x10 stale" };
const VANISHES: Samples = { ...FAILS, up: "1+0x10 stale" };
const OBSERVER: Samples = { quorate_is_observer: 1 };
const OBSERVER_FAILS: Samples = { ...FAILS, quorate_is_observer: "1+0x10 stale" };
const RESTARTS: Samples = { up: `1+0x${MINUTES - 1} 0`, quorate_is_observer: `0+0x${MINUTES - 1} stale` };
const ROOM = 'quorate_volume_room_bytes{volume="data"}';
const limitOfPay = (figure: string): string => `quorate_limit_${figure}{holder="pay",limit="storage"}`;
const ELECTIONS: Samples = { etcd_server_leader_changes_seen_total: rising(0, 1) };
const roundTrips = (from: number, to: number): Samples =>
  histogram("etcd_network_peer_round_trip_time_seconds", from, to, 'To="b",');

/** A case of a rule that compares one series with a limit. */
function limit(
  alert: string,
  series: string,
  [fires, quiet]: [number, number],
  more: Pick<Case, "labels" | "value">,
): Case {
  return { alert, fires: { [series]: fires }, quiet: [{ [series]: quiet }], ...more };
}

/** A case of a rule that fires for a verdict despite a short break, but not for one sample of it. */
function verdictCase(alert: string, verdict: string): Case {
  const series = `quorate_fitness{verdict="${verdict}"}`;
  return {
    alert,
    fires: { [series]: `1+0x${MINUTES - 2} 0 1` },
    quiet: [{ [series]: `0+0x${MINUTES - 2} 1 0` }],
    labels: { verdict },
  };
}

const CASES: readonly Case[] = [
  { alert: "QuorateClusterUnreachable", fires: FAILS, quiet: [RESTARTS, OBSERVER_FAILS], labels: null },
  { alert: "QuorateClusterUnreachable", fires: VANISHES, quiet: [], labels: null },
  { alert: "QuorateMemberDown", fires: FAILS, quiet: [RESTARTS, VANISHES, OBSERVER_FAILS], labels: {} },
  {
    alert: "QuorateNoLeader",
    fires: { etcd_server_has_leader: 0 },
    quiet: [{ etcd_server_has_leader: 0, ...OBSERVER }, { etcd_server_has_leader: `1+0x${MINUTES - 1} 0` }],
    labels: {},
  },
  {
    alert: "QuorateLeaderChanges",
    fires: ELECTIONS,
    quiet: [{ ...ELECTIONS, ...OBSERVER }, { etcd_server_leader_changes_seen_total: rising(0, 0.2) }],
    labels: null,
  },
  {
    alert: "QuorateLeaderDeposed",
    fires: { quorate_leaders_deposed_total: `0+0x${MINUTES - 2} 1 1` },
    quiet: [{ quorate_leaders_deposed_total: 1 }],
    labels: null,
  },
  verdictCase("QuorateMemberUnfit", "unfit"),
  verdictCase("QuorateMemberImpaired", "impaired"),
  {
    alert: "QuorateRequestsTimeOut",
    fires: { quorate_requests_timed_out_total: rising(0, 10) },
    quiet: [
      { quorate_requests_timed_out_total: rising(0, 4) },
      { quorate_requests_timed_out_total: `0+0x${MINUTES - 2} 90 90` },
    ],
    labels: {},
    value: "10%",
  },
  limit("QuorateMemberLags", "quorate_replication_lag_seconds", [2, 1.9], { labels: {}, value: "2s" }),
  limit("QuorateClusterDown", 'quorate_findings{severity="down"}', [1, 0], { labels: null }),
  limit("QuorateClusterDegraded", 'quorate_findings{severity="degraded"}', [1, 0], { labels: null }),
  limit("QuorateWitnessUnavailable", "quorate_witness_available", [0, 1], { labels: {} }),
  {
    alert: "QuorateWitnessEngaged",
    fires: { quorate_witness_engaged: 1 },
    quiet: [{ quorate_witness_engaged: `0+0x${MINUTES - 2} 1 1` }],
    labels: {},
  },
  {
    alert: "QuorateWitnessRejectsMember",
    fires: { quorate_witness_lacks_writes: 1, etcd_server_has_leader: 0 },
    quiet: [{ quorate_witness_lacks_writes: 1 }, { etcd_server_has_leader: 0 }],
    labels: {},
  },
  { alert: "QuorateRoundTripsLong", fires: roundTrips(0.2, 0.4), quiet: [roundTrips(0.01, 0.2)], labels: { To: "b" } },
  limit("QuorateClocksDiffer", 'quorate_peer_clock_ahead_seconds{To="b"}', [-2, 0.9], { labels: null, value: "2s" }),
  limit("QuorateObserverStale", "quorate_observer_behind_seconds", [31, 30], { labels: {} }),
  { alert: "QuorateObserverStale", fires: OBSERVER_FAILS, quiet: [FAILS], labels: {} },
  {
    alert: "QuorateLogSlow",
    fires: histogram("etcd_disk_wal_fsync_duration_seconds", 0.4, 0.8),
    quiet: [histogram("etcd_disk_wal_fsync_duration_seconds", 0.2, 0.4)],
    labels: {},
    value: "796ms",
  },
  {
    alert: "QuorateDatabaseSlow",
    fires: histogram("etcd_disk_backend_commit_duration_seconds", 4, 8),
    quiet: [histogram("etcd_disk_backend_commit_duration_seconds", 0.8, 4)],
    labels: {},
    value: "7.96s",
  },
  limit("QuorateDiskHangs", 'quorate_write_pending_seconds{to="log"}', [31, 30], {
    labels: { to: "log" },
    value: "31s",
  }),
  limit("QuorateDatabaseDamaged", "quorate_database_damaged", [1, 0], { labels: {} }),
  limit("QuorateCertificateEndsSoon", CERTIFICATE, [30 * DAY_SECONDS, 31 * DAY_SECONDS], {
    labels: null,
    value: "29d 23h 0m 0s",
  }),
  limit("QuorateCertificateEnds", CERTIFICATE, [3 * DAY_SECONDS, 4 * DAY_SECONDS], { labels: null }),
  limit("QuorateRevocationsUnknown", "quorate_certificate_registry_synced", [0, 1], { labels: {} }),
  limit("QuorateMemoryNearlyFull", "process_resident_memory_bytes", [80, 79], { labels: {}, value: "80%" }),
  limit("QuorateDescriptorsNearlyUsedUp", "os_fd_used", [80, 79], { labels: {}, value: "80%" }),
  {
    alert: "QuorateConnectionsNearlyUsedUp",
    fires: { 'quorate_connections{endpoint="client"}': 80 },
    quiet: [{ 'quorate_connections{endpoint="client"}': 79, 'quorate_connections{endpoint="peer"}': 100 }],
    labels: { endpoint: "client" },
    value: "80%",
  },
  limit("QuorateGreedyClient", "quorate_greedy_clients", [1, 0], { labels: {} }),
  limit("QuorateQuotaNearlyFull", "quorate_live_bytes", [800, 799], { labels: null, value: "80%" }),
  {
    alert: "QuorateLimitNearlyReached",
    fires: { [limitOfPay("used")]: 80 },
    quiet: [
      { [limitOfPay("used")]: 79 },
      { [limitOfPay("max")]: 0 },
      { [limitOfPay("used")]: `0+0x${MINUTES - 5} 99+0x4` },
    ],
    labels: null,
    clusterLabels: { holder: "pay", limit: "storage" },
    value: "80%",
  },
  {
    alert: "QuorateLimitRefusing",
    fires: { [limitOfPay("refusals_total")]: rising(0, 1) },
    quiet: [{ [limitOfPay("refusals_total")]: `0+0x${MINUTES - 2} 90 90` }],
    labels: null,
    clusterLabels: { holder: "pay", limit: "storage" },
  },
  {
    alert: "QuorateQuotaFullSoon",
    fires: { quorate_live_bytes: rising(0, 5) },
    quiet: [{ quorate_live_bytes: rising(0, 3) }],
    labels: null,
  },
  {
    alert: "QuorateHistoryNearlyFull",
    fires: { quorate_history_bytes: 900 },
    quiet: [{ quorate_history_bytes: 899 }, { quorate_history_bytes: 900, quorate_history_limit_bytes: -1 }],
    labels: null,
    value: "90%",
  },
  {
    alert: "QuorateVolumeNearlyFull",
    fires: { [ROOM]: 99 },
    quiet: [{ [ROOM]: 100 }, { [ROOM]: 2 ** 30, 'quorate_volume_size_bytes{volume="data"}': 2 ** 40 }],
    labels: { volume: "data" },
  },
  limit("QuorateVolumeFull", ROOM, [-1, 0], { labels: { volume: "data" } }),
  limit("QuorateAuditLogFailing", "quorate_audit_failing", [1, 0], { labels: {} }),
  {
    alert: "QuorateAuditLinesLost",
    fires: { quorate_audit_dropped_lines_total: "0+0x30 1+0x30" },
    quiet: [{ quorate_audit_dropped_lines_total: 1 }],
    labels: {},
  },
  limit("QuorateBackupOverdue", "quorate_backup_last_success_timestamp_seconds", [0, 2400], { labels: null }),
  limit("QuorateBackupLags", "quorate_backup_lag_seconds", [91, 90], { labels: null }),
  {
    alert: "QuorateBackupFailed",
    fires: { quorate_backup_failures_total: "0+0x30 1+0x30" },
    quiet: [{ quorate_backup_failures_total: 1 }],
    labels: null,
  },
];

function promtool(...words: readonly string[]): void {
  const { status, stdout, stderr } = spawnSync(pathOf("promtool"), words, { encoding: "utf8" });
  assert.equal(status, 0, stdout + stderr);
}

/** A test file of promtool. */
interface RuleTests {
  /** Those to evaluate, every `interval`. */
  readonly rules: readonly Rule[];
  readonly tests: readonly object[];
  /** Default: a minute. */
  readonly interval?: string;
}

/** Runs all files in one process, because promtool takes longer to start than to run most of them. */
function testRules(...files: readonly RuleTests[]): void {
  const directory = mkdtempSync(join(tmpdir(), "quorate-rules-"));
  try {
    const paths = files.map(({ rules, tests, interval = "1m" }, at) => {
      const [rulesFile, testsFile] = [join(directory, `rules-${at}.yml`), join(directory, `tests-${at}.yml`)];
      const file = {
        rule_files: [rulesFile],
        evaluation_interval: interval,
        tests: tests.map((each) => ({ interval, ...each })),
      };
      writeFileSync(rulesFile, stringify({ groups: [{ name: "quorate", rules }] }));
      writeFileSync(testsFile, JSON.stringify(file));
      return testsFile;
    });
    promtool("test", "rules", ...paths);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

function targetOf(layout: Layout, cluster: Labels = layout.cluster): Labels {
  return { ...cluster, ...layout.target, instance: INSTANCE };
}

/** The check that the alert fires once with `labels` at that time, or not at all if they are null. */
function expectation(alert: string, labels: Labels | null, { value = "", minute = MINUTES } = {}): object {
  const rule = RULES.find((each) => each.alert === alert)!;
  const summary = rule.annotations.summary
    .replaceAll(/\{\{ \$labels\.(\w+) \}\}/g, (_, name) => labels?.[name] ?? `(no label ${name})`)
    .replace(/\{\{ \$value.*?\}\}/, value);
  const expected = { exp_labels: { ...labels, ...rule.labels }, exp_annotations: { ...rule.annotations, summary } };
  return { eval_time: `${minute}m`, alertname: alert, exp_alerts: labels === null ? [] : [expected] };
}

test("every alert rule has a case", () => {
  const tested = new Set([...CASES.map(({ alert }) => alert), "QuorateMetricsAbsent"]);
  assert.deepEqual([...tested].sort(), RULES.map(({ alert }) => alert).sort());
});

describe("promtool", { skip: without("promtool") }, () => {
  it("accepts the alert rules", () => promtool("check", "rules", "--lint-fatal", ALERTS));

  for (const layout of LAYOUTS) {
    const target = targetOf(layout);
    const neighbour = targetOf(layout, layout.neighbour);

    it(`fires each alert for its cause alone, with ${layout.name}`, () => {
      const healthy = [...inputOf(HEALTHY, target), ...inputOf(HEALTHY, neighbour)];
      testRules({
        rules: RULES,
        tests: [{ input_series: healthy, alert_rule_test: RULES.map(({ alert }) => expectation(alert, null)) }],
      });
      const files = CASES.map(({ alert, fires, quiet, labels, clusterLabels, value }) => {
        const rule = RULES.find((each) => each.alert === alert)!;
        // Each near miss runs as another cluster in the same Prometheus, so getting exactly one alert proves that none
        // of them fires.
        const others = [{}, ...quiet].map((changes, at) => {
          const renamed = Object.entries(layout.neighbour).map(([name, text]) => [
            name,
            text.replace("test", `test${at}`),
          ]);
          return inputOf({ ...HEALTHY, ...changes }, targetOf(layout, Object.fromEntries(renamed)));
        });
        const input = [...inputOf({ ...HEALTHY, ...fires }, target), ...others.flat()];
        const expected = labels === null ? { ...layout.cluster, ...clusterLabels } : scraped(labels, target);
        const firing = expectation(alert, expected, { value });
        const input_series = input.filter(({ series }) => rule.expr.includes(series.split("{")[0]!));
        return { rules: [rule], tests: [{ input_series, alert_rule_test: [firing] }] };
      });
      testRules(...files);
    });

    it(`shows the chosen cluster and no other in each panel, with ${layout.name}`, () => {
      const { panels } = JSON.parse(readFileSync(join(MONITORING, "dashboard.json"), "utf8"));
      const queries: string[] = panels
        .flatMap(({ targets = [] }) => targets)
        .map(({ expr }: { expr: string }) =>
          expr.replaceAll("$__rate_interval", "5m").replaceAll(/\$(\w+)/g, (_, name) => layout.cluster[name] ?? ""),
        );
      const checks = (hasData: boolean): object[] =>
        queries.map((query) => ({
          expr: `group(${query.replace(/ or vector\(0\)$/, "")})`,
          eval_time: `${MINUTES}m`,
          exp_samples: hasData ? [{ labels: "{}", value: 1 }] : [],
        }));
      const observer = inputOf({ ...HEALTHY, ...OBSERVER }, neighbour);
      testRules({
        rules: RULES.slice(0, 1),
        tests: [
          { input_series: [...inputOf(HEALTHY, target), ...observer], promql_expr_test: checks(true) },
          { input_series: inputOf(HEALTHY, neighbour), promql_expr_test: checks(false) },
        ],
      });
    });
  }

  const operator = LAYOUTS[2]!;

  it("distinguishes a member from a cluster, and detects a pod that fails at a new address", () => {
    const moved = { ...targetOf(operator), instance: "m1" };
    const input_series = [
      ...inputOf(VANISHES, targetOf(operator)),
      ...inputOf({ up: `_x11 0+0x${MINUTES}` }, moved),
      ...inputOf(HEALTHY, { ...moved, instance: "m2", pod: "quorate-1" }),
      ...inputOf({ up: 0 }, { ...moved, instance: "m3", pod: "another-program" }),
    ];
    const alert_rule_test = [expectation("QuorateMemberDown", moved), expectation("QuorateClusterUnreachable", null)];
    testRules({ rules: RULES, tests: [{ input_series, alert_rule_test }] });
  });

  it("has no critical alert while one of two members continues with the witness", () => {
    const input_series = [
      ...inputOf(FAILS, { ...targetOf(operator), instance: "m1", pod: "quorate-1" }),
      ...inputOf({ ...HEALTHY, quorate_witness_engaged: 1 }, targetOf(operator)),
    ];
    const critical = RULES.filter(({ labels }) => labels.severity === "critical");
    const alert_rule_test = critical.map(({ alert }) => expectation(alert, null));
    testRules({ rules: critical, tests: [{ input_series, alert_rule_test }] });
  });

  it("has a critical alert for a cluster that has been down for over a day, or was never scraped", () => {
    // Samples are four minutes apart here, which is within the five for which Prometheus looks back.
    const at = { minute: 450 * 4 };
    const input = (samples: Samples, cluster = operator.cluster): object[] =>
      inputOf(samples, targetOf(operator, cluster));
    const neighbour = input({ up: "1+0x450", quorate_is_observer: "0+0x450" }, operator.neighbour);
    const scene = (input_series: object[], unreachable: Labels | null, absent: Labels | null): object => ({
      input_series,
      alert_rule_test: [
        expectation("QuorateClusterUnreachable", unreachable, at),
        expectation("QuorateMetricsAbsent", absent, at),
      ],
    });
    testRules({
      rules: RULES.slice(0, 2),
      tests: [
        scene([...input({ ...FAILS, up: "1+0x10 0+0x450" }), ...neighbour], operator.cluster, null),
        scene([...input(VANISHES), ...neighbour], null, null),
        scene(input(VANISHES), null, {}),
        scene([], null, {}),
      ],
      interval: "4m",
    });
  });
});
