/** Lazily loads the HTTP front ends: the JSON API, the /kv/ API and the web console. */

import type { Config } from "@quorate/host/config/config";
import type { ClusterReportSources } from "@quorate/host/peers/cluster-report";
import type { Member, Platform } from "@quorate/member";
import { LocalMethods } from "@quorate/member";
import type { Method, RpcHooks } from "@quorate/rpc";
import type { FrontEnd, FrontEnds } from "./http-router.ts";

export interface FrontEndDeps {
  /** The RPC methods, wrapped in their interceptors. */
  readonly methods: readonly [string, Method][];
  /** Internal methods that are not served to clients. Each overrides a public method with the same path. */
  readonly innerMethods: readonly [string, Method][];
  readonly hooks: RpcHooks | null;
  readonly maxMessageBytes: number;
  readonly queueLimits: Member["limits"];
  readonly reports: ClusterReportSources;
  readonly platform: Pick<Platform, "clock" | "timers" | "random">;
}

export async function loadFrontEnds(
  {
    anonymousReader,
    servesConsole,
    maxRequestBytes,
  }: Pick<Config, "anonymousReader" | "maxRequestBytes" | "servesConsole">,
  { methods, innerMethods, hooks, maxMessageBytes, queueLimits, reports, platform }: FrontEndDeps,
): Promise<FrontEnds> {
  const { bodyMemoryOf, JsonApi, KeyUrls } = await import("@quorate/gateway");
  const { clock, timers, random } = platform;
  const all = [...methods, ...innerMethods];
  const services = new LocalMethods(all, timers);
  // In the metrics, a /kv/ request counts as the RPCs that it makes.
  const counted = new LocalMethods(all, timers, hooks === null ? null : { hooks, clock });
  const limits = {
    maxMessageBytes,
    maxRequestBytes,
    bodyMemory: bodyMemoryOf(queueLimits.incompleteBytes, maxMessageBytes),
    responseMemoryBytes: queueLimits.unsentBytes,
  };
  const context = { methods: new Map(methods), services, hooks, ...limits, clock, timers, random };
  const json = new JsonApi(context);
  const keys = new KeyUrls({ ...context, services: counted, anonymousReader });
  const logins = new JsonApi({ ...context, methods: new Map(innerMethods) });
  const login: FrontEnd = (exchange) => logins.handle(exchange, "/v3/auth/authenticate");
  return {
    json: (exchange, path) => json.handle(exchange, path),
    keys: (exchange) => keys.handle(exchange),
    console: servesConsole ? (await import("./console.ts")).consoleFrontEnd(reports, services, login, platform) : null,
  };
}
