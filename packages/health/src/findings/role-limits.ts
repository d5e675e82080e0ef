/**
 * Findings about the limits of roles: a holder near or at a limit, a suspension, and limits that are not enforced. All are notes. A team
 * at its own limit harms nobody else, and a rolling upgrade must be able to go on.
 */
import { amountText, type ClusterHolding, holderText, holdingsIn, shareText, standingOf } from "../holdings.ts";
import { checkLimitSupport } from "../limit-support.ts";
import type { ClusterReport } from "../report.ts";
import { type Finding, finding, namedReportsOf } from "./finding.ts";
import { shortened } from "./observers.ts";

const SERVERS_SHOWN = 3;

export function roleLimitFindings(report: ClusterReport): Finding[] {
  const holdings = holdingsIn(namedReportsOf(report.members));
  return [...unenforcedFindings(report), ...suspensionFindings(report), ...holdings.flatMap(holderFindings)];
}

function holderFindings(holding: ClusterHolding): Finding[] {
  const standing = standingOf(holding);
  if (standing === "within") return [];

  const { limit, used, max, at } = holding;
  const amounts = `${amountText(limit, used)} of ${amountText(limit, max)}${at && ` at ${at}`}`;
  const ownCommands = [limit === "storage" ? "space" : "top"];
  const isStorage = limit === "storage";
  if (standing === "near") {
    const title = `The ${holderText(holding)} uses ${shareText(holding)} of its ${limit} limit: ${amounts}.`;
    const effect = isStorage
      ? "At the limit, nobody can add to its keys."
      : "At the limit only its own requests are refused.";
    return [finding("limit-near", title, { effect, ownCommands })];
  }

  const title = `The ${holderText(holding)} has reached its ${limit} limit within the last minute, and is at ${amounts}.`;
  const effect = isStorage
    ? "Puts to its keys were refused, whoever sent them."
    : "Only its own requests were refused.";
  return [finding("limit-reached", title, { effect, ownCommands })];
}

function suspensionFindings(report: ClusterReport): Finding[] {
  const all = report.members.map((member) => member.report?.limits?.suspended);
  const users = [...new Set(all.flatMap((each) => each?.forRoot ?? each?.own ?? []))];
  return users.map((user) => {
    const effect = "Its requests are denied, and its leases expire.";
    return finding("suspended", `The ${holderText({ kind: "user", name: user })} is suspended.`, { effect });
  });
}

function unenforcedFindings(report: ClusterReport): Finding[] {
  const limits = report.members.map((member) => member.report?.limits).find((each) => each?.areSet);
  if (limits === undefined) return [];

  if (!limits.isAuthEnabled) {
    const title = "Limits or suspensions are set, but authentication is off, so they apply to nobody.";
    const advice = "Give every program its user, and then turn authentication on.";
    return [finding("limits-unenforced", title, { advice, commands: ["auth enable"] })];
  }

  const servers = checkLimitSupport(report).ignoring.map(({ name, release }) => `${shortened(name)} (${release})`);
  if (servers.length === 0) return [];
  const more = servers.length > SERVERS_SHOWN ? ` and ${servers.length - SERVERS_SHOWN} more` : "";
  const title = `Limits and suspensions do not apply to the clients of ${servers.slice(0, SERVERS_SHOWN).join(", ")}${more}.`;
  return [
    finding("limits-unenforced", title, { advice: "Upgrade every member and observer to Quorate 2.0.0 or later." }),
  ];
}
