/** The warning that --force-new-cluster may admit a revoked certificate again. */
import { knowsAllRevocations, type PullState } from "@quorate/lifecycle/pki/registry-quorum";
import type { ForceNewClusterPlan } from "@quorate/member";
import type { Log } from "@quorate/platform";

/** Logs the warning if the voters that the flag removes could have acknowledged a revocation without this member. */
export function warnOfMissedRevocations({ others }: Pick<ForceNewClusterPlan, "others">, log: Pick<Log, "warn">): void {
  const removed = others.filter(({ isLearner }) => !isLearner).map((): PullState => "unreachable");
  if (knowsAllRevocations(["intact", ...removed])) return;
  log.warn("--force-new-cluster loses any revocation that only the removed voters had stored", {
    advice: 'check the list of "quorate cluster certificates", and revoke again what it lacks',
  });
}
