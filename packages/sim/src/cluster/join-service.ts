/** The product's join service at a simulated member. Certificates play no part: every member has the secret that proves a join token. */
import { hostOf, JoinService, type JoinServiceOptions } from "@quorate/lifecycle/join/join-service";
import { silentLog } from "@quorate/platform";
import type { SimRun } from "../engine/simulation-run.ts";
import type { SimNode } from "./node.ts";

export const TOKEN_SECRET: Buffer = Buffer.from("the secret of the cluster's voters");

/** What a machine answers that has no member yet. */
export const NOT_STARTED = { kind: "unreachable", message: "has not started", isOtherService: true } as const;

/** A join service keeps nothing between two requests. Without `client`, every new machine answers that it has not started. */
export function joinServiceAt(
  { member, process }: SimNode,
  { time, config }: SimRun,
  client?: JoinServiceOptions["client"],
): JoinService {
  // The join service is an asynchronous function, which goes on in the microtasks after an event.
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
      reshape: (change, done) => host.reshape(change, thenContinue(done)),
    },
    client: client ?? {
      members: () =>
        new Promise((resolve) => process.after(2 * config.network.delayMs, () => thenContinue(resolve)(NOT_STARTED))),
    },
    clock: process,
    log: silentLog,
  });
}
