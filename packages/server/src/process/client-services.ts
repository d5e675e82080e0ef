/** Assembles the client-facing components: the gRPC services, the monitoring endpoints and the HTTP router. */

import type { Config } from "@quorate/host/config/config";
import { Access, BrowserHostCheck, Origins } from "@quorate/host/http/browser-access";
import type { ZapLog } from "@quorate/host/log/zap-log";
import { collectClusterReport, sharedReports } from "@quorate/host/peers/cluster-report";
import type { PeerClient } from "@quorate/host/peers/peer-client";
import type { QuorumGuard } from "@quorate/lifecycle/stateful-set/quorum-guard";
import {
  type AdmissionOptions,
  allMethods,
  gatewayMethods,
  type Member,
  memberStatusOf,
  type Platform,
  type ProcessReport,
  selfReportOf,
  type WitnessOperations,
} from "@quorate/member";
import type { Member as ClusterMember } from "@quorate/membership";
import { type HttpHandler, type Method, RpcServer } from "@quorate/rpc";
import type { AuditLog } from "../audit/audit-log.ts";
import type { BackupController } from "../backups/backup-controller.ts";
import { FindingLog } from "../diagnosis/finding-log.ts";
import { PeerZones } from "../diagnosis/peer-zones.ts";
import { debugRoutesOf } from "../http/debug-routes.ts";
import { loopbackProbesOf } from "../http/loopback-probes.ts";
import { Endpoints } from "../http/monitoring-endpoints.ts";
import { diagnosisMetrics } from "../metrics/diagnosis-metrics.ts";
import { holdingMetrics } from "../metrics/holding-metrics.ts";
import type { ServerMetrics } from "../metrics/server-metrics.ts";
import { LeaderClient } from "../peers/leader-client.ts";
import type { RegistryController } from "../pki/registry-controller.ts";
import type { UnmergedWritesFile } from "../recovery/unmerged-writes-file.ts";
import type { Tracing } from "../tracing/tracing.ts";
import { type FrontEndDeps, loadFrontEnds } from "../web/front-ends.ts";
import { HttpRouter } from "../web/http-router.ts";

/** The timeout for a peer's report in the periodic diagnosis, the same as in `cluster status`. */
const REPORT_LIMIT_MS = 2000;
/** The space that a gRPC message may use for overhead, beyond the maximum request size. */
const MESSAGE_EXTRA_BYTES = 512 * 1024;

export interface ServiceDeps {
  readonly config: Config;
  readonly log: ZapLog;
  readonly platform: Platform;
  readonly member: Member;
  readonly client: PeerClient;
  readonly metrics: ServerMetrics;
  readonly backups: BackupController | null;
  readonly registry: RegistryController | null;
  readonly witness: WitnessOperations | undefined;
  readonly guard: QuorumGuard | null;
  readonly tracing: Tracing | null;
  readonly audit: AuditLog | null;
  readonly unmerged: UnmergedWritesFile;
  readonly ofProcess: () => ProcessReport;
}

export interface Services {
  readonly rpc: RpcServer;
  /** Handles a non-gRPC request on a client port. */
  readonly http: HttpHandler;
  /** Handles a request on a metrics port. */
  readonly monitoring: HttpHandler;
  /** Serves plaintext on the loopback interface of a port that needs certificates. Null without the built-in CA. */
  readonly loopback: { readonly rpc: RpcServer; readonly http: HttpHandler } | null;
  readonly findingLog: FindingLog;
}

export function servicesOf(deps: ServiceDeps): Services {
  const { config, log, platform, member, client, metrics, backups, guard, tracing } = deps;
  const zones = new PeerZones();
  const ofProcess = (): ProcessReport => ({ ...deps.ofProcess(), ...zones.report });
  const { clock } = platform;
  const { clusterId } = member.state.membership;
  const counting: AdmissionOptions = { clientRequests: metrics.clientRequests };
  const leaderLink = new LeaderClient(client.http, member.requestTimeoutMs);
  const access = new Access(config);
  const rollout = guard && (() => guard.rolloutProblem());
  const endpoints = new Endpoints(
    memberStatusOf(member, metrics),
    access,
    debugRoutesOf(member, config, platform),
    rollout,
    () => deps.registry !== null && deps.registry.service.loss !== null,
  );
  const instrumentedHooks = tracing?.instrument(metrics.hooks) ?? metrics.hooks;
  const audit = deps.audit?.clientsOf(member, instrumentedHooks);
  const callHooks = audit?.hooks ?? instrumentedHooks;
  const guarded = (all: [string, Method][]): [string, Method][] => audit?.guard(all) ?? all;
  const audited = (handler: HttpHandler): HttpHandler => audit?.http(handler) ?? handler;
  const maxMessageBytes = config.maxRequestBytes + MESSAGE_EXTRA_BYTES;
  const reports = {
    member,
    selfReport: () => selfReportOf(member, ofProcess()),
    askReport: (other: ClusterMember, limitMs: number) => client.report(other, clusterId, limitMs),
    testRead: (other: ClusterMember, limitMs: number) => client.testRead(other.peerUrls, limitMs),
  };
  const clusterReport = sharedReports(reports, clock);
  const methods = guarded(
    allMethods(member, {
      ...counting,
      leaderLink,
      dismissUnmerged: deps.unmerged.dismiss,
      certificates: deps.registry?.operationsOn(member),
      witness: deps.witness,
      listBackups: backups?.list,
      ofProcess,
      collectClusterReport: (done) => void clusterReport().then(done),
    }),
  );
  const collectReport = async () => {
    if (member.upstream !== null) return reports.selfReport();
    const report = await collectClusterReport(reports, REPORT_LIMIT_MS, clock);
    if (!member.isStopping) deps.unmerged.copyFrom(report);
    zones.copyFrom(report);
    return report;
  };
  const findingLog = new FindingLog(collectReport, { ...platform, log: log.for("diagnosis") });
  metrics.registry.collect(() => diagnosisMetrics(reports.selfReport(), findingLog.findings));
  metrics.registry.collect(() => holdingMetrics(member));
  const frontEndDeps = (): FrontEndDeps => ({
    methods,
    innerMethods: guarded(gatewayMethods(member, counting)),
    hooks: callHooks,
    maxMessageBytes,
    queueLimits: member.limits,
    reports,
    platform,
  });
  const web = new HttpRouter({
    endpoints,
    access,
    names: new BrowserHostCheck(config.pageHosts),
    origins: new Origins(config.keyOrigins),
    isAuthEnabled: () => member.state.auth.isEnabled,
    denying: audit?.deny,
    log: log.for("http"),
    loadFrontEnds: config.servesGateway ? () => loadFrontEnds(config, frontEndDeps()) : null,
  });
  const http = audited((exchange) => web.handle(exchange));
  const monitoring = audited((exchange) =>
    endpoints.handle(exchange.request, true, ({ status, headers, body }) => exchange.respond(status, headers, body)),
  );
  const rpcOptions = {
    limits: {
      maxMessageBytes,
      maxTornBytes: member.limits.incompleteBytes,
      maxUnsentBytes: member.limits.unsentBytes,
      maxConcurrentStreams: config.maxConcurrentStreams,
      keepaliveMinTimeMs: config.keepaliveMinTimeMs,
      keepaliveIntervalMs: orNever(config.keepaliveIntervalMs),
      keepaliveTimeoutMs: orNever(config.keepaliveTimeoutMs),
    },
    clock,
    timers: platform.timers,
    log: log.for("rpc"),
    hooks: callHooks,
    memoryBytes: () => member.memory.bufferBytes,
  };
  const rpc = new RpcServer({ ...rpcOptions, methods: new Map(methods), plainHandler: http });

  const probes = loopbackProbesOf(config, (exchange) => web.handle(exchange), methods);
  const loopback = probes && {
    http: audited(probes.http),
    rpc: new RpcServer({ ...rpcOptions, methods: new Map(probes.methods), plainHandler: audited(probes.http) }),
  };
  return { rpc, http, monitoring, loopback, findingLog };
}

/** Converts a duration flag in which 0 means "never", as in etcd. */
function orNever(durationMs: number): number {
  return durationMs === 0 ? Number.POSITIVE_INFINITY : durationMs;
}
