/**
 * Collects per-client traffic statistics from all members and observers of a cluster. Each server counts only the calls
 * that it received.
 */
import { type Member, TopRequest, TopResponse } from "@quorate/api/messages";
import { StoreError } from "@quorate/client";
import { type Cluster, methods } from "@quorate/client/cluster";
import { type ClusterReport, type Holding, observersOf, type SelfReport, shortened } from "@quorate/health";
import { quoted } from "@quorate/platform";
import { CommandError } from "../command/errors.ts";
import { withFlagNames } from "../session/connection-options.ts";
import { HOLDINGS } from "../session/holdings-table.ts";
import { nullIfUnimplemented, ownMethod, REPORT } from "../session/own-methods.ts";
import type { Session } from "../session/session.ts";
import { errorKindOf } from "../session/session-command.ts";

const TOP = ownMethod("Traffic/Top", TopRequest, TopResponse, { isLocal: true });

/** A server to query: a member or an observer. */
type Target = Pick<Member, "ID" | "name" | "clientURLs">;

/** The responses of all members and observers. Their names are escaped for printing. */
export interface TrafficReports {
  readonly received: readonly { readonly name: string; readonly top: TopResponse }[];
  /** The holdings of each server that reports them. A user who may not observe gets only its own rows. */
  readonly holdings: readonly { readonly name: string; readonly holdings: readonly Holding[] }[];
  /** True if the user may not observe, and so has received no statistics. */
  readonly isDenied: boolean;
  /**
   * The members without a response. `why` is printed after the name. `hasNoStatistics` means that the member keeps no
   * statistics, as opposed to being unreachable.
   */
  readonly missing: readonly {
    readonly name: string;
    readonly why: string;
    readonly hasNoStatistics: boolean;
    readonly isObserver?: boolean;
  }[];
}

/** Collects the statistics. It keeps its connections between refreshes, so that the user logs in only once. */
export class TrafficCollector {
  readonly #session: Session;
  /** The open connections, keyed by the member's client URLs. */
  readonly #connections = new Map<string, Cluster>();
  #members: readonly Member[] = [];
  #observers: readonly Target[] = [];

  constructor(session: Session) {
    this.#session = session;
  }

  /**
   * Queries all members and observers. Rejects with StoreError if the member list has never been fetched.
   */
  async collect(lastMs: number, timeoutMs: number): Promise<TrafficReports> {
    const given = await this.#session.connect();
    let reachedId: bigint | undefined;
    try {
      const { header, members } = await given.call(methods.memberList, {}, { isSerializable: true });
      this.#members = members;
      reachedId = header?.memberId;
      this.#observers = await this.#observersKnownTo(given, timeoutMs);
    } catch (error) {
      if (this.#members.length === 0) throw error;
    }
    const reports = await Promise.all(
      [...this.#members, ...this.#observers].map(async (member, i) => {
        const name = member.name === "" ? member.ID.toString(16) : quoted(member.name).slice(1, -1);
        const isObserver = i >= this.#members.length;
        return {
          name,
          isObserver,
          ...(await this.#collectFrom(member, member.ID === reachedId ? given : null, lastMs, timeoutMs)),
        };
      }),
    );
    reports.sort((a, b) => (a.name < b.name ? -1 : 1));
    const answers = reports.filter((each) => "top" in each);
    return {
      received: answers.flatMap(({ name, top }) => (top === null ? [] : { name, top })),
      holdings: answers.map(({ name, holdings }) => ({ name, holdings })),
      isDenied: answers.some(({ top }) => top === null),
      missing: reports.filter((each) => "why" in each),
    };
  }

  close(): void {
    for (const cluster of this.#connections.values()) cluster.close();
  }

  /**
   * Returns the cluster's observers; etcd has none. Every member knows all observers, but an observer knows only
   * itself. So if `given` is connected to an observer, the members are queried.
   */
  async #observersKnownTo(given: Cluster, timeoutMs: number): Promise<Target[]> {
    const reportOf = async <Report>(ofCluster: boolean): Promise<Report> =>
      JSON.parse((await given.call(REPORT, { ofCluster }, { timeoutMs })).json);
    try {
      const own = await reportOf<SelfReport>(false);
      const observers =
        own.upstream === undefined
          ? (own.observers?.listed ?? []).filter(({ line }) => line === "open")
          : observersOf(await reportOf<ClusterReport>(true)).filter(({ condition }) => condition !== "gone");
      return observers.map(({ id, name, clientUrls }) => ({
        ID: BigInt(`0x${id}`),
        name: shortened(name),
        clientURLs: clientUrls,
      }));
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      // A failed report does not show that the known observers are gone.
      return [...this.#observers];
    }
  }

  /**
   * Queries one member. `given`, if not null, is a connection that has reached this member before. It may go through a
   * tunnel, in which case the member's advertised URLs may be unreachable.
   */
  async #collectFrom(
    { ID, clientURLs }: Target,
    given: Cluster | null,
    lastMs: number,
    timeoutMs: number,
  ): Promise<{ top: TopResponse | null; holdings: readonly Holding[] } | { why: string; hasNoStatistics: boolean }> {
    if (clientURLs.length === 0) return { why: "has not started yet", hasNoStatistics: true };
    try {
      const ask = async (member: Cluster) => {
        const [top, held] = await Promise.all([
          member.call(TOP, { lastMs }, { timeoutMs }).catch(nullIfDenied),
          member.call(HOLDINGS, {}, { timeoutMs }).catch(nullIfUnimplemented),
        ]);
        // A client of several endpoints may send the two calls to different members.
        const isOfMember = [top, held].every((each) => each === null || each.header?.memberId === ID);
        return isOfMember ? { top, holdings: held?.holdings ?? [] } : null;
      };
      const answer = (given && (await ask(given))) ?? (await ask(await this.#to(clientURLs)));
      if (answer !== null) return answer;
      return { why: "cannot be reached: another member answers at its address", hasNoStatistics: false };
    } catch (error) {
      if (!(error instanceof StoreError || error instanceof CommandError)) throw error;
      return error.code === "UNIMPLEMENTED"
        ? { why: "keeps no traffic statistics: it runs etcd", hasNoStatistics: true }
        : { why: `does not answer: ${quoted(withFlagNames(error.message)).slice(1, -1)}`, hasNoStatistics: false };
    }
  }

  async #to(urls: readonly string[]): Promise<Cluster> {
    const endpoints = urls.join();
    const connection = this.#connections.get(endpoints) ?? (await this.#session.connectTo(endpoints));
    this.#connections.set(endpoints, connection);
    return connection;
  }
}

function nullIfDenied(error: unknown): null {
  if (error instanceof StoreError && errorKindOf(error) === "PermissionDenied") return null;
  throw error;
}
