/** Gathers the input of the backup catalog (backups/src/catalog/catalog.ts): asks the members, and lists the sources. */
import type { Source } from "@quorate/backups/catalog/archive";
import { type Catalog, catalogOf } from "@quorate/backups/catalog/catalog";
import type { OwnCluster, ReportingMember } from "@quorate/backups/catalog/own-cluster";
import { StoreError } from "@quorate/client";
import { methods } from "@quorate/client/cluster";
import { type ClusterReport, nameOf, type SelfReport } from "@quorate/health";
import { isSharedByAll, listSource } from "@quorate/host/backups";
import { printable } from "@quorate/platform/terminal-text";
import { CommandError } from "../command/errors.ts";
import { printableLines } from "../command/lines.ts";
import { nullIfUnimplemented, REPORT } from "../session/own-methods.ts";
import type { Session } from "../session/session.ts";
import { backupsIn, listingsOfMembers } from "./inventory.ts";

/** A member that may make backups. `report` is null if it has not responded. */
export interface AskedMember {
  readonly name: string;
  readonly report: SelfReport | null;
}

/** Describes a cluster by its members' reports. */
export function clusterOf(clusterId: string, asked: readonly AskedMember[]): OwnCluster {
  const members = asked.flatMap(({ name, report }) => (report?.backups ? { name, report: report.backups } : []));
  const replaces = members.find(({ report }) => report.replaces !== undefined)?.report.replaces ?? [];

  // A member that has not listed its destination since its start cannot tell what that has.
  const isUninformed = ({ backups }: SelfReport): boolean => backups !== undefined && backups.kept === undefined;
  const silent = asked.filter(({ report }) => report === null || isUninformed(report)).map(({ name }) => name);

  return { clusterId, replaces, members, silent, saved: [], isSharedByAll };
}

/** Asks the cluster of `session` about its backups. That needs no quorum, and no destination. Rejects with StoreError. */
export async function askCluster(session: Session): Promise<OwnCluster> {
  const { header, members } = await session.call({ ...methods.memberList, isLocal: true }, {});
  const clusterId = header!.clusterId.toString(16);

  // etcd has no report, but a member of Quorate beside it has those of all.
  let response = await session.call(REPORT, { ofCluster: true }).catch(nullIfUnimplemented);
  const unasked: AskedMember[] = [];
  for (const { ID, name, clientURLs } of members) {
    if (response !== null) break;
    if (ID === header!.memberId || clientURLs.length === 0) continue;

    const other = await session.connectTo(clientURLs.join(), undefined, 0);
    try {
      response = await other.call(REPORT, { ofCluster: true }).catch(nullIfUnimplemented);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      unasked.push({ name, report: null });
    } finally {
      other.close();
    }
  }
  if (response === null) return clusterOf(clusterId, unasked);

  const reported = (JSON.parse(response.json) as ClusterReport).members;
  const mayBackUp = reported.filter(({ kind, isLearner }) => kind !== "foreign" && !isLearner);
  const asked = mayBackUp.map((member) => ({ name: nameOf(member), report: member.report }));
  return clusterOf(clusterId, asked);
}

/** Returns the members' destinations. */
export function placesOf({ members }: OwnCluster): string[] {
  return [...new Set(members.map(({ report }) => report.place))];
}

/** Says why a cluster has no known destination, as a clause. */
export function noDestinationText({ silent }: OwnCluster): string {
  if (silent.length === 0) return "no member has --backup-to";

  return `${silent.join(" and ")} could not be asked, and no other member has --backup-to`;
}

export interface CatalogRequest {
  readonly cluster: OwnCluster | null;
  /** The destination that the user has named. Default: the members'. */
  readonly place?: string | undefined;
  /** Resolves with the cluster's current revision. Default: that is unknown. */
  readonly revisionOfCluster?: () => Promise<number>;
  /** Gets a printable sentence if a source is slow. */
  onWait(text: string): void;
}

/** Lists the sources. Rejects with StoreError, but not for a source or a single member that fails. */
export async function gatherCatalog(session: Session, request: CatalogRequest): Promise<Catalog> {
  const { cluster, place } = request;
  const ownPlaces = cluster === null ? [] : placesOf(cluster);
  const places = place === undefined ? ownPlaces : [place];
  const isRedirected = place !== undefined;

  const onWait = (text: string): void => request.onWait(printable(text));
  const list = (): Promise<Source[]> =>
    Promise.all(places.map((each) => listSource(each, session.io.environment, { onWait })));
  if (cluster === null) return catalogOf({ sources: await list(), cluster, isRedirected });

  // The members see no more in a bucket than this command does.
  const seesAll = ownPlaces.every((each) => isSharedByAll(each) && places.includes(each));
  const members = seesAll ? cluster.members : await withListings(session, cluster.members);
  const sources = await list();
  const revision = await request.revisionOfCluster?.();
  return catalogOf({ sources, cluster: { ...cluster, members, revision }, isRedirected });
}

/** Returns the error of a command for these lines, of which the first is a clause. */
export function errorOfLines(lines: readonly string[]): CommandError {
  return new CommandError(printableLines(lines));
}

/** Only root gets a listing. Without one, the catalog goes by the newest backup that a member's report names. */
async function withListings(session: Session, members: readonly ReportingMember[]): Promise<ReportingMember[]> {
  const isAsked = (name: string): boolean => members.some((member) => member.name === name);
  const { listings } = await listingsOfMembers(session, 0, isAsked);

  return members.map((member) => {
    const response = listings.find((listing) => listing.member === member.name)?.response;
    const hasListed = typeof response === "object" && response.problem === "";
    return hasListed ? { ...member, listed: backupsIn(response) } : member;
  });
}
