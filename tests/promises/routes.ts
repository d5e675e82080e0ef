/** What a member serves, one line each: the methods of gRPC and of the JSON API, and the endpoints with the status and type of their answers. */
import { METHODS_BY_PATH } from "@quorate/api";
import { Access } from "../../packages/host/src/http/browser-access.ts";
import type { HttpResponse } from "../../packages/host/src/http/responses.ts";
import { requestOf } from "../../packages/host/src/testing/http-request.ts";
import type { MemberStatus } from "../../packages/member/src/services/maintenance/member-status.ts";
import { DebugRoutes } from "../../packages/server/src/http/debug-routes.ts";
import { Endpoints } from "../../packages/server/src/http/monitoring-endpoints.ts";

/** A new path needs a line here. */
const PATHS = [
  "/debug/pprof/",
  "/debug/pprof/cmdline",
  "/debug/pprof/heap",
  "/debug/pprof/profile",
  "/debug/vars",
  "/health",
  "/health?exclude=NOSPACE",
  "/health?serializable=true",
  "/livez",
  "/livez/serializable_read",
  "/livez?verbose",
  "/metrics",
  "/readyz",
  "/readyz/data_corruption",
  "/readyz/linearizable_read",
  "/readyz/non_learner",
  "/readyz/serializable_read",
  "/readyz?exclude=non_learner",
  "/version",
] as const;

const CONDITION: MemberStatus = {
  versions: { etcd: "3.7.1", own: "0.1.0" },
  clusterVersion: () => "3.7.0",
  storageVersion: () => "3.7.0",
  hasLeader: (done) => done(true),
  isLearner: () => false,
  alarms: () => [],
  probeRead: (_isSerializable, done) => done(null),
  metricsText: () => "",
  checked: () => {},
};

export async function routes(): Promise<string[]> {
  const profiles = {
    cpu: (_seconds: number, done: (file: Uint8Array) => void): boolean => {
      done(new Uint8Array());
      return true;
    },
    heap: (done: (file: Uint8Array) => void): void => done(new Uint8Array()),
  };
  const debug = new DebugRoutes({ cmdline: ["quorate"], variables: () => ({}), profiles });
  const endpoints = new Endpoints(CONDITION, new Access({ cors: ["*"], hostWhitelist: ["*"] }), debug);
  const paths = PATHS.map(async (target) => {
    const { status, headers } = await new Promise<HttpResponse>((resolve) => {
      endpoints.handle(requestOf({ target }), false, resolve);
    });
    return `GET ${target}: ${status} ${headers["content-type"]}`;
  });
  return [
    ...[...METHODS_BY_PATH.values()].map(({ path, kind }) => `gRPC ${path} ${kind}`),
    ...[...METHODS_BY_PATH.values()].flatMap(({ http }) => http.map((path) => `POST ${path}`)),
    ...(await Promise.all(paths)),
  ];
}
