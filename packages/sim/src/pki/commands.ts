/** Runs the operator's commands against a member's process, which may exit before it responds. */
import { RegistryRefusal } from "@quorate/lifecycle/pki/revocation";
import type { PkiCluster } from "./pki-cluster.ts";
import type { MemberPki } from "./pki-process.ts";

const POLL_EVERY_MS = 250;

/** Resolves with the result of `request`, or with null if the member refuses it, exits or is replaced first. */
export function ask<Result>(
  cluster: PkiCluster,
  at: MemberPki,
  what: string,
  request: () => Promise<Result>,
): Promise<{ readonly result: Result } | null> {
  const { sim, deployment } = cluster;
  sim.trace.line(at.host.name, () => `is asked to ${what}`);
  cluster.commandCount++;
  return new Promise<{ readonly result: Result } | null>((resolve, reject) => {
    const poll = (): void => {
      if (at.process.isEnded) resolve(null);
      else timer = deployment.outside.after(POLL_EVERY_MS, poll);
    };
    let timer = deployment.outside.after(POLL_EVERY_MS, poll);
    const refused = (error: unknown): void => {
      if (!(error instanceof RegistryRefusal)) return reject(error);
      sim.trace.line(at.host.name, () => `refuses to ${what}: ${error.message}`);
      resolve(null);
    };
    at.process.deliver(() => {
      sim.time.wantMicrotasks();
      void request()
        .then(
          (result) => resolve(at.process.isEnded || cluster.replacedMs.has(at.clusterId) ? null : { result }),
          refused,
        )
        .finally(() => timer.cancel());
    });
  }).finally(() => cluster.commandCount--);
}
