/**
 * Sends the requests of `quorate console` to one member of the cluster, and fails over to another.
 *
 * All requests go to the same member for as long as it is healthy, because the console shows that member's load. While
 * the console is in use, the member's health is checked periodically: a paused or partitioned member fails no
 * connection, and its watches merely go silent. If no member has a quorum, any member that responds is used, so that
 * the console can show the outage.
 *
 * A request is sent again only if it is a read, or if the member has certainly not executed it.
 */
import type { IncomingMessage } from "node:http";
import { ipsOf, type TlsDialer } from "@quorate/client/machine";
import { type Address, addressText } from "../connection/endpoint-client.ts";
import { CONNECTION_REFUSED, MemberClient, type MemberRequest, RequestFailure } from "./member-client.ts";

export interface FailoverOptions {
  /** Returns the endpoints, at least one. They change if the client file is rewritten. */
  addresses(): readonly Address[];
  readonly dialer: Pick<TlsDialer, "connect">;
  /** Called with a sentence when another member is selected, and when none can be or the reason for that changes. */
  report(sentence: string): void;
  /** The pause between health checks. Default: 2000. */
  readonly checkIntervalMs?: number;
  /** The timeout for each request of a health check. Default: 5000. */
  readonly checkTimeoutMs?: number;
}

/** A request could not be served. The message is one sentence for the user. */
export class Unavailable extends Error {
  readonly kind = "Unavailable";
}

/** The methods of the JSON API that the console calls and that change nothing. All of them are POST requests. */
const READS: ReadonlySet<string> = new Set(
  [
    ...["kv/range", "watch", "lease/leases", "lease/timetolive", "quorate/history/moment", "quorate/history/stamps"],
    ...["auth/status", "auth/user/get", "auth/user/list", "auth/role/get", "auth/role/list"],
  ].map((method) => `/v3/${method}`),
);
/** The methods that act on the member that receives them, and so must not go to another one. */
const MEMBER_SPECIFIC = /^\/v3\/maintenance\/(?:defragment|transfer-leadership)$/;
/**
 * The maximum number of attempts per request. Each attempt after the first goes to a member that has just passed a
 * check.
 */
const ATTEMPTS_MAX = 3;

export class Failover {
  readonly #options: FailoverOptions;
  readonly #clients = new Map<string, MemberClient>();
  #selected: MemberClient | null = null;
  /** The selection in progress, which concurrent requests share. */
  #selecting: Promise<MemberClient> | null = null;
  /** The controllers that cancel the reads in progress at the selected member, including its watches. */
  readonly #reads = new Set<AbortController>();
  #requestCount = 0;
  #checkTimer: NodeJS.Timeout | null = null;
  /** The last sentence that was reported, or null before the first selection. */
  #lastReport: string | null = null;

  constructor(options: FailoverOptions) {
    this.#options = options;
  }

  /**
   * Checks the members, and resolves with the one that requests go to. `unfit` has just refused a request, and counts as
   * unhealthy without a check. Rejects with {@link Unavailable}.
   */
  select(unfit: MemberClient | null = null): Promise<MemberClient> {
    this.#selecting ??= this.#findMember(unfit)
      .then(
        (member) => {
          this.#switchTo(member, `connected to ${member.endpoint}`);
          return member;
        },
        (error: Error) => {
          this.#switchTo(null, error.message);
          throw error;
        },
      )
      .finally(() => {
        this.#selecting = null;
      });
    return this.#selecting;
  }

  /**
   * Resolves when the response headers have arrived. The caller must abort `signal` when it has finished with the
   * response. Rejects with {@link Unavailable}.
   */
  async send(request: MemberRequest, signal: AbortSignal): Promise<IncomingMessage> {
    this.#checkUntil(signal);
    let member = this.#selected ?? (await this.select());
    for (let attempt = 1; ; attempt++) {
      try {
        return await member.send(request, isRead(request) ? this.#untilFailover(signal) : signal);
      } catch (error) {
        if (!(error instanceof RequestFailure)) throw error;
        const isLast = signal.aborted || attempt === ATTEMPTS_MAX || MEMBER_SPECIFIC.test(request.target);
        if (isLast || (error.mayBeExecuted && !isRead(request))) throw unavailableAt(member, request, error);
        member = await this.select(error.isUnfit ? member : null);
      }
    }
  }

  /** Like {@link send}, but to the member at `endpoint` (`host:port`) alone, which must be one of the endpoints. */
  async sendTo(endpoint: string, request: MemberRequest, signal: AbortSignal): Promise<IncomingMessage> {
    const address = this.#options.addresses().find((each) => addressText(each) === endpoint);
    if (address === undefined) {
      throw new Unavailable(`${endpoint} is not among the endpoints of this console: add it with --endpoints`);
    }
    const member = this.#clientOf(address);
    return member.send(request, signal).catch((error: Error) => {
      throw error instanceof RequestFailure ? unavailableAt(member, request, error) : error;
    });
  }

  /** Closes all connections. */
  close(): void {
    clearTimeout(this.#checkTimer ?? undefined);
    for (const client of this.#clients.values()) client.disconnect();
  }

  /** Returns the selected member if it is healthy, otherwise the first healthy one, otherwise one that responds. */
  async #findMember(unfit: MemberClient | null): Promise<MemberClient> {
    const { checkTimeoutMs = 5000 } = this.#options;
    const responding: MemberClient[] = [];
    const problems = new Map<MemberClient, string>();
    const ifHealthy = async (member: MemberClient): Promise<MemberClient> => {
      try {
        if (member !== unfit && (await member.checkHealth(checkTimeoutMs))) return member;
        responding.push(member);
      } catch (error) {
        problems.set(member, (error as Error).message);
        member.disconnect();
      }
      throw new Unavailable(`${member.endpoint} is not healthy`);
    };
    const selected = this.#selected;
    if (selected !== null && (await ifHealthy(selected).catch(() => null)) !== null) return selected;
    const firstHealthyAt = async (address: Address): Promise<MemberClient> => {
      // A name may have an address for each member. If it cannot be resolved, the check by name reports that.
      const ips = await ipsOf(address.host).catch(() => [undefined]);
      const members = ips.map((ip) => this.#clientOf(address, ip));
      return Promise.any(members.filter((each) => !problems.has(each) && !responding.includes(each)).map(ifHealthy));
    };
    const firstHealthy = (): Promise<MemberClient | null> =>
      Promise.any(this.#options.addresses().map(firstHealthyAt)).catch(() => null);
    // Connecting rereads the client file, so a second round covers endpoints that the first one found in it.
    const member = (await firstHealthy()) ?? (await firstHealthy()) ?? responding[0];
    if (member !== undefined) return member;
    const problemAt = (endpoint: string): string => {
      const found = [...problems].filter(([member]) => member.endpoint === endpoint).map(([, problem]) => problem);
      // An address where a server listens tells more than one where none does.
      return found.find((problem) => problem !== CONNECTION_REFUSED) ?? found[0] ?? "not checked";
    };
    const endpoints = this.#options.addresses().map(addressText);
    throw new Unavailable(summaryOf(endpoints.map((endpoint) => [endpoint, problemAt(endpoint)])));
  }

  #clientOf(address: Address, ip?: string): MemberClient {
    const key = `${address.isTls} ${addressText(address)} ${ip ?? address.host}`;
    if (!this.#clients.has(key)) this.#clients.set(key, new MemberClient(address, this.#options.dialer, ip));
    return this.#clients.get(key)!;
  }

  #switchTo(member: MemberClient | null, sentence: string): void {
    if (member !== this.#selected) for (const read of this.#reads) read.abort();
    this.#selected = member;
    if (this.#lastReport !== null && sentence !== this.#lastReport) this.#options.report(sentence);
    this.#lastReport = sentence;
  }

  /** Returns a signal that aborts with `signal`, or when another member is selected. */
  #untilFailover(signal: AbortSignal): AbortSignal {
    const read = new AbortController();
    this.#reads.add(read);
    whenAborted(signal, () => {
      this.#reads.delete(read);
      read.abort();
    });
    return read.signal;
  }

  /** Keeps the periodic health check running until `signal` aborts. An unused console sends nothing to the cluster. */
  #checkUntil(signal: AbortSignal): void {
    this.#requestCount++;
    this.#scheduleCheck();
    whenAborted(signal, () => this.#requestCount--);
  }

  #scheduleCheck(): void {
    this.#checkTimer ??= setTimeout(async () => {
      await this.select().catch(() => {});
      this.#checkTimer = null;
      if (this.#requestCount > 0) this.#scheduleCheck();
    }, this.#options.checkIntervalMs ?? 2000).unref();
  }
}

function whenAborted(signal: AbortSignal, run: () => void): void {
  if (signal.aborted) run();
  else signal.addEventListener("abort", run, { once: true });
}

function isRead({ method, target }: MemberRequest): boolean {
  return method === "GET" || method === "HEAD" || READS.has(target);
}

function unavailableAt({ endpoint }: MemberClient, request: MemberRequest, failure: RequestFailure): Unavailable {
  if (failure.isUnfit) return new Unavailable(`${endpoint}: ${failure.message}`, { cause: failure });

  const outcome = failure.mayBeExecuted && !isRead(request) ? ", so the request may or may not have taken effect" : "";
  return new Unavailable(`${endpoint} did not respond (${failure.message})${outcome}`, { cause: failure });
}

/** Explains why no member can be used. Endpoints with the same problem are listed together. */
function summaryOf(problems: readonly (readonly [endpoint: string, problem: string])[]): string {
  const clauses = [...new Set(problems.map(([, problem]) => problem))].map((problem) => {
    const endpoints = problems.filter(([, each]) => each === problem).map(([endpoint]) => endpoint);
    return `${endpoints.join(", ")}: ${problem}`;
  });
  return `no member serves the console (${clauses.join("; ")})`;
}
