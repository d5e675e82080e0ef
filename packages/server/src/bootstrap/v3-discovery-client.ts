/**
 * The client for etcd's v3 discovery: it reads, writes and watches keys in another etcd or Quorate cluster. With
 * several endpoints, it uses the first one that responds until that one fails.
 */
import { EventEmitter, on } from "node:events";
import {
  AuthenticateRequest,
  AuthenticateResponse,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import { ClientTls, type ServerAddress } from "@quorate/host/tls/client-tls";
import type { Registry, RegistryRow, RegistryView, RegistryWatch } from "@quorate/lifecycle/bootstrap/discovery-deps";
import type { DiscoveryConfig } from "@quorate/lifecycle/bootstrap/initial-cluster";
import { BootstrapError, type Platform } from "@quorate/member";
import type { Clock } from "@quorate/platform";
import { type ClientStreamHandler, type Metadata, type RpcClient, RpcError, StatusCode } from "@quorate/rpc";
import { type Call, callOf, etcdClientOf } from "./etcd-connection.ts";

type RegistryDeps = Pick<Platform, "clock" | "timers">;

export class EtcdRegistry implements Registry {
  readonly #discovery: DiscoveryConfig;
  readonly #clock: Clock;
  readonly #clients: readonly RpcClient[];
  #current = 0;
  #token: string | null = null;

  /** Throws BootstrapError for an invalid endpoint or a file that cannot be read. Does not connect yet. */
  constructor(discovery: DiscoveryConfig, { clock, timers }: RegistryDeps) {
    this.#discovery = discovery;
    this.#clock = clock;
    const tls = openTls(discovery, clock);
    const limits = {
      keepaliveIntervalMs: discovery.keepaliveTimeMs || Number.POSITIVE_INFINITY,
      keepaliveTimeoutMs: discovery.keepaliveTimeoutMs,
    };
    this.#clients = discovery.endpoints.map((text) => {
      const { to, isTls } = parseEndpoint(text, discovery);
      return etcdClientOf(to, isTls ? tls : null, { clock, timers, limits }, discovery.dialTimeoutMs);
    });
  }

  async range(key: string, rangeEnd = ""): Promise<RegistryView> {
    const request = { key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) };
    const answer = await this.#call("KV/Range", [RangeRequest, RangeResponse], request);
    return { revision: answer.header?.revision ?? 0, rows: answer.kvs.map(rowOf) };
  }

  async put(key: string, value: string): Promise<void> {
    const request = { key: Buffer.from(key), value: Buffer.from(value) };
    await this.#call("KV/Put", [PutRequest, PutResponse], request);
  }

  watch(key: string, rangeEnd: string, fromRevision: number): RegistryWatch {
    const request = WatchRequest.encode({
      createRequest: { key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd), startRevision: fromRevision },
    });
    // The iterator buffers the rows until they are asked for, and then throws the first error. Later errors are ignored.
    const events = new EventEmitter().on("error", () => {});
    const batches = on(events, "rows");
    const handler: ClientStreamHandler = {
      message: (_call, buffer, start, end) => {
        const response = WatchResponse.decode(buffer, start, end);
        const rows = response.events.flatMap(({ kv }) => (kv === undefined ? [] : [rowOf(kv)]));
        if (rows.length > 0) events.emit("rows", ...rows);
        if (response.canceled) events.emit("error", new Error(`the watch was cancelled: ${response.cancelReason}`));
      },
      ended: (_call, error) => events.emit("error", error ?? new Error("the watch has ended")),
    };
    const client = this.#clients[this.#current]!;
    const call = client.stream("/etcdserverpb.Watch/Watch", { metadata: this.#metadata() }, handler);
    call.send(request, 0, request.length);
    return { next: async () => (await batches.next()).value as RegistryRow[], cancel: () => call.cancel() };
  }

  close(): void {
    for (const client of this.#clients) client.close();
  }

  readonly #call: Call = async (method, types, request) => {
    const { user: name, password } = this.#discovery;
    const login = [AuthenticateRequest, AuthenticateResponse] as const;
    if (name !== null) this.#token ??= (await this.#request("Auth/Authenticate", login, { name, password })).token;
    try {
      return await this.#request(method, types, request);
    } catch (error) {
      // The auth token may have expired, so the next attempt authenticates again.
      this.#token = null;
      throw error;
    }
  };

  /**
   * Sends a request, failing over between endpoints. Rejects with the first error response, or with the last endpoint's
   * RpcError if none is reachable.
   */
  readonly #request: Call = async (method, types, request) => {
    const deadlineMs = this.#clock.monotonicMs() + this.#discovery.requestTimeoutMs;
    for (let tries = 1; ; tries++) {
      try {
        const call = callOf(this.#clients[this.#current]!, () => ({ metadata: this.#metadata(), deadlineMs }));
        return await call(method, types, request);
      } catch (error) {
        const isDown = error instanceof RpcError && error.code === StatusCode.Unavailable;
        this.#current = (this.#current + 1) % this.#clients.length;
        if (!isDown || tries === this.#clients.length) throw error;
      }
    }
  };

  #metadata(): Metadata {
    return this.#token === null ? [] : [["token", this.#token]];
  }
}

function rowOf(kv: { key: Uint8Array; value: Uint8Array; createRevision: number }): RegistryRow {
  // Copy into strings, because the decoded message borrows the receive buffer.
  return {
    key: Buffer.from(kv.key).toString(),
    value: Buffer.from(kv.value).toString(),
    createRevision: kv.createRevision,
  };
}

/** Parses an endpoint: `[scheme://]host[:port]`, or a Unix socket. */
function parseEndpoint(text: string, discovery: DiscoveryConfig): { isTls: boolean; to: ServerAddress } {
  const [, scheme = "", rest = ""] = /^(?:([a-z]+):(?:\/\/)?(?!\d+$))?(.*)$/.exec(text) ?? [];
  if (scheme === "unix" || scheme === "unixs") return { isTls: scheme === "unixs", to: { path: rest } };
  const hostPort = /^(?:\[([^\]]+)\]|([^:/[\]]+))(?::(\d{1,5}))?\/?$/.exec(rest);
  if (hostPort === null || (scheme !== "" && scheme !== "http" && scheme !== "https")) {
    throw new BootstrapError(`--discovery-endpoints has ${JSON.stringify(text)}, which is no endpoint`);
  }
  const host = hostPort[1] ?? hostPort[2]!;
  const port = Number(hostPort[3] ?? "2379");
  const hasTls = !discovery.insecureTransport || discovery.certFile !== null || discovery.caFile !== null;
  return { isTls: scheme === "https" || (scheme === "" && hasTls), to: { host, port } };
}

function openTls({ insecureSkipTlsVerify, ...files }: DiscoveryConfig, clock: Clock): ClientTls {
  try {
    return new ClientTls({ ...files, checksServer: !insecureSkipTlsVerify, wallMs: () => clock.wallMs() });
  } catch (error) {
    throw new BootstrapError(`v3 discovery: ${(error as Error).message}`, { cause: error });
  }
}
