/**
 * Runs the production join service, which admits new machines to the cluster, on a simulated member. Certificates are
 * not simulated: every member has the secret that verifies join tokens.
 */
import { hostOf, JoinService, type JoinServiceOptions } from "@quorate/lifecycle/join/join-service";
import { silentLog } from "@quorate/platform";
import type { SimRun } from "../engine/simulation-run.ts";
import type { SimNode } from "./node.ts";

export const TOKEN_SECRET: Buffer = Buffer.from("the secret of the cluster's voters");

/** The response of a machine that does not run a member yet. */
export const NOT_STARTED = { kind: "unreachable", message: "has not started", isOtherService: true } as const;

/**
 * Creates a stateless join service (which admits new machines) for one request. The service probes the joining machine
 * through `client`. If `client` is omitted, that probe always gets the response "has not started".
 */
export function joinServiceAt(
  { member, process }: SimNode,
  { time, config }: SimRun,
  client?: JoinServiceOptions["client"],
): JoinService {
  // The join service is asynchronous, so microtasks must run after the event that completes one of its calls.
  const thenContinue =
    <Outcome>(done: (outcome: Outcome) => void) =>
    (outcome: Outcome): void => {
      time.wantMicrotasks();
      done(outcome);
    };
  const host = hostOf(member);
  const absent = (): never => {
    throw new Error("simulated machines ask for no certificate");
  };
  return new JoinService({
    authority: { hasKey: true, joinTokenSecret: TOKEN_SECRET, certificatePem: "", certify: absent },
    admitObserver: absent,
    host: {
      ...host,
      add: (added, done) => host.add(added, thenContinue(done)),
      changeMembership: (change, done) => host.changeMembership(change, thenContinue(done)),
    },
    client: client ?? {
      members: () =>
        new Promise((resolve) => process.after(2 * config.network.delayMs, () => thenContinue(resolve)(NOT_STARTED))),
    },
    clock: process,
    log: silentLog,
  });
}
