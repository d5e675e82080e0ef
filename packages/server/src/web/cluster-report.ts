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
import { reportText, type SelfReport } from "@quorate/health";
import { type ClusterReportSources, sharedReports } from "@quorate/host/peers/cluster-report";
import type { Clock } from "@quorate/platform";
import type { HttpExchange, HttpHandler } from "@quorate/rpc";

const REPORT = { path: "/quorate.Diagnosis/Report", request: ReportRequest, response: ReportResponse } as const;
const JSON_HEADERS = {
  "content-type": "application/json",
  "cache-control": "no-store",
  "x-content-type-options": "nosniff",
} as const;

/**
 * Returns the handler of the cluster report. To authorize a request, it first calls this member's Report RPC as the
 * requesting user. If that call fails, the user receives its error. Otherwise the user sees as much detail about every
 * member as that call showed about this one.
 */
export function clusterReportHandler(sources: ClusterReportSources, services: Services, clock: Clock): HttpHandler {
  const sharedReport = sharedReports(sources, clock);
  return (exchange) => {
    const call = services.unary(originOf(exchange), REPORT, {}, (failure, own) => {
      if (failure !== null) return exchange.respond(httpStatusOf(failure.code), JSON_HEADERS, JSON.stringify(failure));
      void sharedReport().then((report) => {
        // The console does not need the cluster version, but programs that read this URL may rely on it.
        const versioned = { ...report, clusterVersion: sources.member.state.membership.clusterVersion };
        const { clearance = "root" } = JSON.parse(own!.json) as SelfReport;
        exchange.respond(200, JSON_HEADERS, reportText(versioned, clearance));
      });
    });
    exchange.owner = { cancelled: () => call.abandon() };
  };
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
