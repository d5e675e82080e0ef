/**
 * The insecure settings of a cluster, for `quorate cluster status --security`. Each member and observer checks its own
 * settings (server/src/diagnosis/insecure-settings.ts) and adds the result to its health report.
 *
 * A member whose list is not available counts as not checked, and never as secure.
 */
import { observersOf } from "./observer-status.ts";
import { type ClusterReport, nameOf, type ReportedMember, type SelfReport } from "./report.ts";
import type { InsecureSetting } from "./security-reports.ts";

/** The result of the security check of one member or observer. */
export type SecurityCheck = { readonly id: string; readonly name: string; readonly isObserver: boolean } & Outcome;

type Outcome =
  | { readonly isChecked: true; readonly insecureSettings: readonly InsecureSetting[] }
  /** `reason` completes the phrase "not checked, because". */
  | { readonly isChecked: false; readonly reason: string };

const NO_CHECK = "it did not report its settings (etcd does not)";
const NOT_ROOT = "only a user with the role root may read the list";
const NOT_ASKED = "an observer responds only if its address is among the endpoints";

/** Returns one result for each member in the order of `report`, followed by one for each known observer. */
export function securityChecksOf(report: ClusterReport): SecurityCheck[] {
  const members = report.members.map(
    (member): SecurityCheck => ({ id: member.id, name: nameOf(member), isObserver: false, ...ofMember(member) }),
  );
  const observers = observersOf(report).map(({ id, name }): SecurityCheck => {
    const own = report.askedObservers?.find((each) => each.id === id);
    return { id, name, isObserver: true, ...(own === undefined ? notChecked(NOT_ASKED) : ofReport(own)) };
  });
  return [...members, ...observers];
}

function ofMember({ kind, report }: ReportedMember): Outcome {
  if (report !== null) return ofReport(report);
  if (kind === "foreign") return notChecked(NO_CHECK);
  return notChecked(kind === "refusing" ? "it denies access" : "it is unreachable");
}

function ofReport({ security }: SelfReport): Outcome {
  if (security === undefined) return notChecked(NO_CHECK);
  return security.forRoot === undefined ? notChecked(NOT_ROOT) : { isChecked: true, ...security.forRoot };
}

function notChecked(reason: string): Outcome {
  return { isChecked: false, reason };
}
