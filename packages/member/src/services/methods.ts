/**
 * Assembles all gRPC methods of a member, by path. Any other path gets the status Unimplemented, from which clients
 * learn that the server is too old for a method.
 */

import { KEY_VERSIONS } from "@quorate/api";
import type { Method } from "@quorate/rpc";
import type { Counter } from "../counters/instruments.ts";
import { type AdmissionOptions, withInterceptors } from "../interceptors/admission.ts";
import type { MemberView } from "../member-view.ts";
import type { LeaderLink } from "../peers/peer-requests.ts";
import { authMethods } from "./auth/auth.ts";
import { clusterMethods } from "./cluster/cluster.ts";
import { historyMethods } from "./history/history.ts";
import { KvWrites, kvMethods } from "./kv/kv.ts";
import { KvReads, keyVersions } from "./kv/kv-reads.ts";
import { leaseMethods } from "./lease/lease.ts";
import { limitMethods } from "./limits/holdings.ts";
import { electionMethods } from "./locks/election.ts";
import { LocalMethods } from "./locks/in-process-calls.ts";
import { lockMethods } from "./locks/lock.ts";
import { Health, healthMethods } from "./maintenance/grpc-health.ts";
import { type CollectClusterReport, type ProcessReport, reportMethod } from "./maintenance/health-report.ts";
import { maintenanceMethods } from "./maintenance/maintenance.ts";
import { type ProcessOperations, processMethods } from "./process-methods.ts";
import { spaceMethods } from "./space/space.ts";
import { trafficMethods } from "./traffic/top-clients.ts";
import { watchMethods } from "./watch/watch.ts";

/** What the services need besides the member. */
export interface ServiceOptions extends AdmissionOptions, ProcessOperations {
  readonly leaderLink: LeaderLink;
  /** Supplies the process-level fields of the member's health report. By default there are none. */
  readonly ofProcess?: () => ProcessReport;
  /**
   * Collects the health reports of all members for a client that cannot reach them. If absent, only this member's
   * report is returned.
   */
  readonly collectClusterReport?: CollectClusterReport;
}

/** Returns all gRPC methods, wrapped in the interceptors of interceptors/admission.ts. */
export function allMethods(member: MemberView, options: ServiceOptions): [string, Method][] {
  const health = new Health(member.options.log);
  const services: [string, Method][] = [
    ...kvMethods(member),
    ...watchMethods(member),
    ...leaseMethods(member, options.leaderLink),
    ...clusterMethods(member, options.leaderLink),
    ...maintenanceMethods(member, health),
    ...processMethods(member, options),
    ...authMethods(member, options.certificates),
    ...healthMethods(health),
    reportMethod(member, options.ofProcess, options.collectClusterReport),

    ...historyMethods(member),
    ...limitMethods(member),
    ...spaceMethods(member),
    ...trafficMethods(member),
  ];
  // Locks and elections call the other services through the same interceptors, but these inner calls are not counted as
  // client requests.
  const local = new LocalMethods(withInterceptors(member, INNER, services), member.options.timers);
  return withInterceptors(member, options, [...services, ...lockMethods(local), ...electionMethods(local)]);
}

const RANGE = "/etcdserverpb.KV/Range";
const RANGE_STREAM = "/etcdserverpb.KV/RangeStream";
const PUT = "/etcdserverpb.KV/Put";
const AUTHENTICATE = "/etcdserverpb.Auth/Authenticate";

/**
 * Returns the methods that only the HTTP gateway may call:
 * - the list of a key's versions, which is not part of etcd's API;
 * - a Put that reports whether it created the key;
 * - an Authenticate that also works on learners, for the web console and for serializable reads over plain HTTP;
 * - a RangeStream that also works on learners, for key listings over plain HTTP. The gateway opens it only after the
 *   learner has accepted a Range request.
 *
 * The last three replace the public methods with the same path, and are counted and traced as those methods.
 */
export function gatewayMethods(member: MemberView, options: AdmissionOptions = UNCOUNTED): [string, Method][] {
  const writes = new KvWrites(member, new KvReads(member));
  const put: Method = {
    kind: "unary",
    handle: (call, buffer, start, end) => writes.putReportingCreation(call, buffer, start, end),
  };
  const rangeStream = new Map(kvMethods(member)).get(RANGE_STREAM)!;
  const authenticate = new Map(authMethods(member)).get(AUTHENTICATE)!;
  return [
    ...withInterceptors(member, INNER, [[RANGE, keyVersions(member)]]).map(([, method]): [string, Method] => [
      KEY_VERSIONS,
      method,
    ]),
    ...withInterceptors(member, options, [[PUT, put]]),
    ...withInterceptors(member, { ...options, isForLearners: true }, [[RANGE_STREAM, rangeStream]]),
    ...withInterceptors(member, { ...UNCOUNTED, isForLearners: true }, [[AUTHENTICATE, authenticate]]),
  ];
}

/** Returns the auth service for calls that the process makes by itself. They also work on a learner. */
export function localAuthMethods(member: MemberView): LocalMethods {
  const methods = withInterceptors(member, { ...INNER, isForLearners: true }, authMethods(member));
  return new LocalMethods(methods, member.options.timers);
}

const NO_COUNTER: Counter = { value: 0, add: () => {} };
const UNCOUNTED: AdmissionOptions = { clientRequests: () => NO_COUNTER, ignoresFitness: true };
const INNER: AdmissionOptions = { ...UNCOUNTED, ignoresBounds: true };
