/**
 * Runs the CA's part of a rescue or restore, and tells the oracles what it may forget: only what no reachable disk has
 * stored, and what was acknowledged only if the command has warned.
 */

import { applyCa, planCa } from "@quorate/lifecycle/pki/recovered-ca";
import { Registry } from "@quorate/lifecycle/pki/registry";
import { encodeRegistry } from "@quorate/lifecycle/pki/registry-codec";
import type { FetchOutcome } from "@quorate/lifecycle/pki/registry-deps";
import { Phase } from "@quorate/lifecycle/pki/rotation";
import type { CredentialOracle } from "./credential-oracle.ts";
import type { MemberHost, PkiCluster } from "./pki-cluster.ts";
import type { MemberPki } from "./pki-process.ts";

export function recoverCa(cluster: PkiCluster, oracle: CredentialOracle, host: MemberHost, last: MemberPki): void {
  const { sim, members, deployment, rotations, observers, commandCount } = cluster;
  const others = members.filter((each) => each !== host && each.files.exists);
  const isReached = ({ id, running }: MemberHost): boolean =>
    running?.clusterId === last.clusterId && deployment.network.isConnected(id, host.id);
  const responseOf = ({ service: { stored, loss }, member }: MemberPki): [bigint, FetchOutcome] => [
    member.id,
    { kind: "registry", encoded: encodeRegistry(stored), isLost: loss !== null },
  ];
  const reached = others.filter(isReached);
  const fetched = new Map(reached.map(({ running }) => responseOf(running!)));
  const old = { memberId: last.member.id, members: last.member.state.membership.members() };
  const given = { own: host.files, old, fetched, backups: [], chains: [], isVoterAlong: reached.length > 0 };
  let plan = planCa({ ...given, copies: [] });
  // If no reachable voter has the key, the operator supplies copies of the other data directories.
  const copied = [host, ...reached].some(({ files }) => files.keyOf(plan.issuer) !== null) ? [] : others;
  plan = planCa({
    ...given,
    copies: copied.map(({ files, machine }) => ({ files, memberId: machine.server?.memberId })),
  });
  const stored = reached.map(({ running }) => running!.service.stored);
  const read = [host, ...copied].map(({ files }) => files.lineage().registry);
  const known = [...stored, ...read].reduce((all, each) => all.merge(each), Registry.EMPTY);
  const { certificate } = host.files;
  applyCa(host.files, plan, last.process);
  if (typeof plan.source !== "string") host.files.acceptRenewal(JSON.stringify(certificate), host.files.certificatePem);
  host.files.dropCache();

  let [hasDiverged, hasLost] = [commandCount > 0, false];
  for (const ca of rotations.after("")) {
    const phase = known.rotation?.rotations[ca.fingerprint]?.phase ?? 0;
    const isForgotten = phase < Phase.Reissue && ca.issuesSinceMs !== null;
    // A voter may issue before it has stored that step. If the recovery knows the rotation, it takes the step again.
    const isResumed = phase === Phase.Trust && [...ca.issuers].every((each) => reached.includes(each as MemberHost));
    hasLost ||= (isForgotten && !isResumed) || (phase < Phase.Dropped && ca.droppedMs !== null);
    hasDiverged ||= phase < Phase.Retired;
    if (isForgotten) ca.issuesSinceMs = null;
    if (phase < Phase.Dropped) ca.droppedMs = null;
    ca.isLost = phase === 0;
  }
  if (oracle.forget(known, plan.isIncomplete) || hasLost) {
    sim.count("caChangesMissed");
    hasDiverged = true;
    if (!plan.isIncomplete) sim.verdict.violate("ca-rotation", "a recovery warns before it forgets", host.name);
  }
  if (!hasDiverged) return;
  cluster.divergedIds.add(last.clusterId);
  // An observer may know a CA that the cluster lacks, and then needs a new join token.
  for (const each of observers.splice(0)) each.end("kill", 0);
}
