/**
 * The audit log of a process (--audit-log). It outlives the members that the supervisor opens and closes.
 *
 *   gRPC and JSON calls ── CallAuditor ──────┐
 *   other HTTP requests ── AuditedExchange ──┤
 *   the peer port ──────── peerAuditOf ──────┼─▶ AuditTrail ─▶ LineQueue ─▶ AuditWriter ─▶ file, FIFO or stdout
 *   anything else ──────── record ───────────┘
 */
import type { Duplex } from "node:stream";
import { isMainThread } from "node:worker_threads";
import type { AuditReport } from "@quorate/health";
import type { AuditConfig } from "@quorate/host/config/audit";
import { ConfigError } from "@quorate/host/config/settings";
import type { MemberView } from "@quorate/member";
import { type AuditEvent, AuditedConnection, AuditTrail, CallAuditor } from "@quorate/member/audit";
import { type Clock, Intervals, type Log, type Timers } from "@quorate/platform";
import type { HttpExchange, HttpHandler, Method, RpcHooks, ServerPeer } from "@quorate/rpc";
import type { AuditCounts } from "../metrics/feature-metrics.ts";
import type { PeerAudit } from "../peers/router.ts";
import { AuditWriter } from "./audit-writer.ts";
import { AuditedExchange } from "./http-request-audit.ts";
import { openerOf } from "./outputs.ts";
import { peerAuditOf } from "./peer-request-audit.ts";
import { remoteEndOf } from "./remotes.ts";

export interface AuditLogDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
}

/** The wrappers through which one member's client requests reach the audit log. */
export interface ClientAudit {
  /** The RPC hooks for all front ends. */
  readonly hooks: RpcHooks;
  /** Makes the methods refuse requests while a required log is failing. */
  guard(methods: [string, Method][]): [string, Method][];
  http(handler: HttpHandler): HttpHandler;
  /** Marks the coming response to an HTTP request as a denial, although its status does not say so. */
  deny(exchange: HttpExchange): void;
}

const CHECK_MS = 1000;
/** How long a shutdown waits for the output. */
const CLOSE_MS = 3000;
/** How long after a dropped line the health report still says so. */
const LOSS_REPORTED_MS = 10 * 60_000;
/** SIGHUP is not among these signals, because it stops a member. */
const REOPEN_SIGNALS = ["SIGUSR1", "SIGUSR2"] as const;
/** The errors at startup that may be transient: a full or failing disk, a FIFO without a reader. */
const TRANSIENT_CODES: readonly unknown[] = ["ENOSPC", "EDQUOT", "EIO", "ENXIO"];
const REASONS: Readonly<Record<string, string>> = {
  ENOENT: "its directory does not exist",
  EACCES: "this user may not write it",
  EISDIR: "it is a directory; name a file in it",
  EROFS: "its file system is read-only",
};

export class AuditLog {
  /** Observes the requests of the peer port. */
  readonly peers: PeerAudit;
  readonly #config: AuditConfig;
  readonly #deps: AuditLogDeps;
  readonly #writer: AuditWriter;
  readonly #trail: AuditTrail;
  readonly #intervals: Intervals;
  readonly #connections = new WeakMap<ServerPeer, AuditedConnection>();
  readonly #reopen = (): void => this.#writer.reopen();
  readonly #writeAtExit = (): void => {
    this.#trail.flush();
    this.#writer.writeAtExit();
  };
  /** The number of dropped lines when the current failure or lag was logged; null while there is none. */
  #droppedBefore: number | null = null;
  #droppedAtCheck = 0;
  #closed: Promise<void> | null = null;

  /** Opens the log. Rejects with ConfigError if the path cannot be used. A full disk does not prevent the start. */
  static async open(config: AuditConfig, memberName: string, deps: AuditLogDeps): Promise<AuditLog> {
    const open = openerOf(config.path);
    const first = await open().catch((error: NodeJS.ErrnoException) => {
      if (TRANSIENT_CODES.includes(error.code) && !config.path.startsWith("/dev/")) return error;
      const reason = REASONS[error.code ?? ""] ?? error.message;
      throw new ConfigError(`--audit-log ${JSON.stringify(config.path)} cannot be opened: ${reason}`, { cause: error });
    });
    return new AuditLog(config, memberName, new AuditWriter(first, { ...deps, open }), deps);
  }

  private constructor(config: AuditConfig, memberName: string, writer: AuditWriter, deps: AuditLogDeps) {
    const { clock, timers } = deps;
    const { reads, isRequired } = config;
    const isOutputFailing = (): boolean => writer.problem !== null;
    this.#config = config;
    this.#deps = deps;
    this.#writer = writer;
    this.#trail = new AuditTrail({
      memberName,
      reads,
      isRequired,
      clock,
      timers,
      queue: writer.queue,
      isOutputFailing,
    });
    this.peers = peerAuditOf(this.#trail);
    this.#intervals = new Intervals(timers);
    this.#intervals.every(CHECK_MS, () => this.#check());
    if (isMainThread) for (const signal of REOPEN_SIGNALS) process.on(signal, this.#reopen);
    process.on("exit", this.#writeAtExit);
    const selected = typeof reads === "string" ? reads : reads.map((prefix) => Buffer.from(prefix).toString());
    this.#trail.note("AuditLog/Start", { reads: selected, required: isRequired });
  }

  /**
   * Logs an event that is neither an RPC, nor an HTTP request on a client port, nor a request to a peer route. Those
   * get their lines without this. `socket` is the connection that the event is about.
   *
   * @example
   * audit?.record(socket, { via: "tls", kind: "login", method: "TLS/Handshake", outcome: "denied", error });
   */
  record(socket: Duplex, event: Omit<AuditEvent, "remote">): void {
    this.#trail.record({ ...event, remote: remoteEndOf(socket) });
  }

  /** Returns the wrappers for the client requests of `member`. Their RPC hooks also call `hooks`. */
  clientsOf(member: MemberView, hooks: RpcHooks): ClientAudit {
    const auditor = new CallAuditor(this.#trail, member, (peer) => this.#connectionOf(peer), hooks);
    return {
      hooks: auditor,
      guard: (methods) => auditor.guard(methods),
      http: (handler) => (exchange) => {
        const { remote } = this.#connectionOf(exchange.connection);
        const audited = new AuditedExchange(exchange, remote, this.#trail, auditor.state);
        if (!audited.refuse()) handler(audited);
      },
      deny: (exchange) => (exchange.audit as AuditedExchange).deny(),
    };
  }

  get counts(): AuditCounts {
    const { lineCount, droppedCount, suppressedCount, refusedCount } = this.#trail;
    const { errorCount, queue } = this.#writer;
    return { lineCount, droppedCount, suppressedCount, refusedCount, errorCount, backlogBytes: queue.backlogBytes };
  }

  /** The audit log's part of the member's health report. */
  report(): AuditReport {
    const { droppedCount, lastDroppedMs, isRefusing } = this.#trail;
    const { problem } = this.#writer;
    const hasRecentLoss = droppedCount > 0 && this.#deps.clock.wallMs() - lastDroppedMs < LOSS_REPORTED_MS;
    return { ...(problem !== null && { problem }), isRefusing, droppedLines: droppedCount, hasRecentLoss };
  }

  /** Writes the remaining lines and closes the output. Waits only briefly for an output that hangs. */
  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    this.#intervals.stop();
    for (const signal of REOPEN_SIGNALS) process.off(signal, this.#reopen);
    process.off("exit", this.#writeAtExit);
    this.#trail.summarize(true);
    this.#trail.note("AuditLog/Stop");
    const lines = await this.#writer.close(CLOSE_MS);
    if (lines === 0) return;
    const fields = { path: this.#config.path, lines, error: this.#writer.problem };
    this.#deps.log.error("the last lines of the audit log could not be written", fields);
  }

  #connectionOf(peer: ServerPeer): AuditedConnection {
    let connection = this.#connections.get(peer);
    if (connection === undefined) {
      connection = new AuditedConnection(remoteEndOf(peer.socket));
      this.#connections.set(peer, connection);
    }
    return connection;
  }

  /** Logs once when the output starts to fail or lag, and once when it has recovered. */
  #check(): void {
    const { log } = this.#deps;
    const { path, isRequired } = this.#config;
    const { droppedCount, isRefusing } = this.#trail;
    const isLagging = droppedCount > this.#droppedAtCheck || isRefusing;
    const error = this.#writer.problem ?? (isLagging ? "it takes lines more slowly than they are logged" : null);
    if (error !== null && this.#droppedBefore === null) {
      this.#droppedBefore = this.#droppedAtCheck;
      const effect = isRequired ? "requests that need a line are refused" : "lines are dropped once 16 MiB are waiting";
      log.error(`the audit log cannot be written; ${effect}`, { path, error });
    } else if (error === null && this.#droppedBefore !== null) {
      log.info("the audit log is written again", { path, "dropped-lines": droppedCount - this.#droppedBefore });
      this.#droppedBefore = null;
    }
    this.#droppedAtCheck = droppedCount;
    this.#trail.summarize();
  }
}
