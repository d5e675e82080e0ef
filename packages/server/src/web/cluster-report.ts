/**
 * Serves /ui/cluster.json, the status of all members, for the console's cluster page. A browser can call only the
 * member that served the page, so that member queries the others.
 *
 *   browser ─▶ authorization check ─▶ the cached report, or a new one ─┬─▶ this member
 *                                                                      └─▶ the other members, at their peer ports
 *
 * Reports are collected only on demand, and at most twice a second, however many clients request them.
 */
import { ReportRequest, ReportResponse } from "@quorate/api/messages";
import { type CallOrigin, certificateUserOf, httpStatusOf, type Services } from "@quorate/gateway";
import { type ClusterReport, reportText } from "@quorate/health";
import type { Clock } from "@quorate/platform";
import type { HttpExchange } from "@quorate/rpc";
import { type ClusterReportSources, sharedReports } from "../diagnosis/cluster-report.ts";

const REPORT = { path: "/quorate.Diagnosis/Report", request: ReportRequest, response: ReportResponse } as const;
const JSON_HEADERS = {
  "content-type": "application/json",
  "cache-control": "no-store",
  "x-content-type-options": "nosniff",
} as const;

export class ClusterReports {
  readonly #sources: ClusterReportSources;
  readonly #services: Services;
  readonly #report: () => Promise<ClusterReport>;

  constructor(sources: ClusterReportSources, services: Services, clock: Clock) {
    this.#sources = sources;
    this.#services = services;
    this.#report = sharedReports(sources, clock);
  }

  /**
   * Serves the cluster report. To authorize the request, it first calls this member's Report RPC as the requesting
   * user. If that call fails, the user receives its error. Otherwise the user sees as much detail about every member as
   * that call showed about this one.
   */
  handle(exchange: HttpExchange): void {
    const call = this.#services.unary(originOf(exchange), REPORT, {}, (failure, own) => {
      if (failure !== null) return exchange.respond(httpStatusOf(failure.code), JSON_HEADERS, JSON.stringify(failure));
      void this.#make().then((report) => exchange.respond(200, JSON_HEADERS, reportText(report, own!.isWhole)));
    });
    exchange.owner = { cancelled: () => call.abandon() };
  }

  /**
   * Returns the report with the cluster version. The console does not need the version, but programs that read this URL
   * may rely on it.
   */
  async #make(): Promise<ClusterReport & { readonly clusterVersion: string | null }> {
    const report = await this.#report();
    return { ...report, clusterVersion: this.#sources.member.state.membership.clusterVersion };
  }
}

/**
 * Returns the caller information for an RPC that is made on behalf of an HTTP request. It carries the request's
 * credentials, so that the RPC runs as the same user, as in the JSON API.
 */
function originOf({ audit, connection, request }: HttpExchange): CallOrigin {
  const metadata = (name: string): string | undefined => (name === "authorization" ? request.header(name) : undefined);
  return {
    audit,
    connection,
    deadlineMs: Number.POSITIVE_INFINITY,
    peerCommonName: certificateUserOf(connection),
    metadata,
    metadataBytes: (name) => {
      const value = metadata(name);
      return value === undefined ? undefined : Buffer.from(value, "latin1");
    },
  };
}
