/**
 * Answers /ui/cluster.json: how all members are, for the console's page about the cluster. A browser can ask only the member that
 * it has the page from, so that member asks the others.
 *
 *   browser ─▶ may this user see a member's report? ─▶ the latest report, or a new one ─┬─▶ this member
 *                                                                                       └─▶ the others, at their peer ports
 *
 * Reports are made only when somebody asks, and at most two a second, however many ask.
 */
import { ReportRequest, ReportResponse } from "@quorate/api/messages";
import { type CallOrigin, httpStatusOf, type Services } from "@quorate/gateway";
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

  /** Whoever may ask for a member's report gets as much of all. Others get what that call is refused with. */
  handle(exchange: HttpExchange): void {
    const call = this.#services.unary(originOf(exchange), REPORT, {}, (failure, own) => {
      if (failure !== null) return exchange.respond(httpStatusOf(failure.code), JSON_HEADERS, JSON.stringify(failure));
      void this.#make().then((report) => exchange.respond(200, JSON_HEADERS, reportText(report, own!.isWhole)));
    });
    exchange.owner = { cancelled: () => call.abandon() };
  }

  /** The page does without the cluster's version; programs that read the same address have always found it. */
  async #make(): Promise<ClusterReport & { readonly clusterVersion: string | null }> {
    const report = await this.#report();
    return { ...report, clusterVersion: this.#sources.member.state.membership.clusterVersion };
  }
}

/** The call for the report is made in the name of whoever asks, as a call of the JSON API is. */
function originOf({ connection, request }: HttpExchange): CallOrigin {
  const metadata = (name: string): string | undefined => (name === "authorization" ? request.header(name) : undefined);
  return {
    connection,
    deadlineMs: Number.POSITIVE_INFINITY,
    peerCommonName: null,
    metadata,
    metadataBytes: (name) => {
      const value = metadata(name);
      return value === undefined ? undefined : Buffer.from(value, "latin1");
    },
  };
}
