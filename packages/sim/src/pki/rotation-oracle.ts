/**
 * Records every CA of a run and who has stored its key, and checks the guarantees about keys: a CA issues only once a
 * majority has its key, and in the end every host uses the newest CA and has no other key.
 */

import type { CaCrypto } from "@quorate/lifecycle/pki/ca-files";
import type { Registry } from "@quorate/lifecycle/pki/registry";
import { compareCas, Phase, type RotationPlan, successionOf } from "@quorate/lifecycle/pki/rotation";
import { fakeCrypto, fakeSigner } from "@quorate/lifecycle/testing/fake-ca";
import type { PendingCondition } from "../actor.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import { type Certificate, FIRST_CA, randomHex } from "./certificates.ts";
import type { Host, MemberPki } from "./pki-process.ts";

/** The CA of a rotation that a voter has begun, or was about to begin when it crashed. */
export interface RotatedCa {
  readonly fingerprint: string;
  readonly plan: RotationPlan;
  readonly createdMs: number;
  /** The machines that have ever stored its key. */
  readonly holders: Set<Host>;
  /** The machines whose files have ever made it the issuing CA. */
  readonly issuers: Set<Host>;
  /** When it first issued on any member; null if it has not. */
  issuesSinceMs: number | null;
  /** True once the operator has asked to drop the clients of the earlier CAs. */
  isDropRequested: boolean;
  /** When the drop was acknowledged; null if it has not been. */
  droppedMs: number | null;
  /** True if only a cluster that a recovery has replaced knows of it. */
  isLost: boolean;
}

export class RotationOracle {
  readonly crypto: CaCrypto;
  readonly cas: Map<string, RotatedCa> = new Map();
  readonly #sim: SimRun;
  /** For each registry, the one with which it was last found to agree. */
  readonly #agreed = new WeakMap<Registry, Registry>();

  readonly #replacedMs: ReadonlyMap<string, number>;

  constructor(sim: SimRun, replacedMs: ReadonlyMap<string, number>) {
    this.#replacedMs = replacedMs;
    this.#sim = sim;
    const signer = fakeSigner(() => `ca${randomHex(sim.prngs.get("CAs"), 6)}`);
    const sign = (text: string, key: string): string => {
      const fingerprint = key.split(" ").at(-1)!;
      const plan = JSON.parse(text.slice(text.indexOf("{"))) as RotationPlan;
      if ([...this.cas.values()].some((each) => each.plan.generation === plan.generation)) sim.count("rivalRotations");
      if (plan.generation > 1) sim.count("laterRotations");
      const unused = {
        issuesSinceMs: null,
        isDropRequested: false,
        droppedMs: null,
        isLost: replacedMs.has(plan.clusterId),
      };
      const hosts = { holders: new Set<Host>(), issuers: new Set<Host>() };
      this.cas.set(fingerprint, { fingerprint, plan, createdMs: sim.time.nowMs, ...hosts, ...unused });
      return signer.sign(text, key);
    };
    this.crypto = fakeCrypto({ ...signer, sign });
  }

  /** Returns the CAs that come after `ca`, and are not lost. */
  after(ca: string): RotatedCa[] {
    const own = this.cas.get(ca);
    return [...this.cas.values()].filter((each) => !each.isLost && (own === undefined || compareCas(each, own) > 0));
  }

  /** True if a rotation has replaced the CA of an observer's certificate without pinning its key. */
  isUnpinned({ signer, key }: Certificate): boolean {
    return this.after(signer).some(({ plan }) => !plan.observers.includes(key));
  }

  keySaved(host: Host, ca: string): void {
    this.cas.get(ca)!.holders.add(host);
  }

  /** Call when a member's files have been installed. */
  issues(member: MemberPki): void {
    const fingerprint = member.files.issuer();
    const ca = this.cas.get(fingerprint);
    ca?.issuers.add(member.host);
    if (ca === undefined || ca.issuesSinceMs !== null || this.#replacedMs.has(member.clusterId)) return;
    ca.issuesSinceMs = this.#sim.time.nowMs;
    const voterCount = Math.min(ca.plan.members.length, member.members().filter(({ isVoter }) => isVoter).length);
    if (2 * ca.holders.size > voterCount) return;
    const detail = `${member.host.name} uses ${fingerprint}, whose key ${ca.holders.size} of ${voterCount} voters have`;
    this.#sim.verdict.violate("ca-rotation", "a CA issues only once a majority of voters have its key", detail);
  }

  /** Returns what keeps these hosts, which are all running and connected, from having converged; null if nothing does. */
  pending(members: readonly Host[], observers: readonly Host[]): PendingCondition | null {
    const hosts = [...members, ...observers];
    const unmet = (rule: string, among: readonly Host[], holds: (host: Host) => boolean): PendingCondition | null => {
      const host = among.find((each) => !holds(each));
      return host === undefined ? null : { oracle: "liveness", rule, detail: describeHost(host) };
    };
    const unsynced = unmet("every host syncs its registry", hosts, ({ running }) => running?.service.isSynced === true);
    if (unsynced !== null) return unsynced;
    const { stored } = members[0]!.running!.service;
    const agrees = (own: Registry, isMember: boolean): boolean => {
      if (this.#agreed.get(own) === stored) return true;
      // An observer may keep what it has pulled from a voter that lost it before any other voter had it.
      if (isMember ? !own.includes(stored) || !stored.includes(own) : !own.includes(stored.withoutIssued()))
        return false;
      this.#agreed.set(own, stored);
      return true;
    };
    const latest = successionOf(stored.rotation, FIRST_CA)?.latest;
    const ca = latest?.fingerprint ?? FIRST_CA;
    // A voter that crashes while it begins a rotation keeps the key of a CA that no host trusts. If it crashes
    // within the write of that key, it is not counted as a holder.
    const mayStay = (kept: RotatedCa): boolean =>
      this.after(ca).includes(kept) || (kept.isLost && kept.holders.size <= 1 && kept.issuers.size === 0);
    return (
      unmet("registries converge", hosts, (host) => {
        const { loss, current, stored: own } = host.running!.service;
        return loss === null && own === current && agrees(own, members.includes(host));
      }) ??
      unmet("every rotation finishes", members, () => latest === undefined || latest.phase >= Phase.Retired) ??
      unmet("every voter has the newest CA's key", members, ({ files }) => files.view.keys.includes(ca)) ??
      unmet("old CA keys are deleted", members, ({ files }) =>
        files.view.keys.every((key) => key === ca || (this.cas.has(key) && mayStay(this.cas.get(key)!))),
      ) ??
      unmet("every host gets a certificate of the newest CA", hosts, ({ files }) => files.certificate.signer === ca)
    );
  }
}

function describeHost({ name, files, running }: Host): string {
  const state = running?.service.current.rotation ?? null;
  const rotations = Object.entries(state?.rotations ?? {}).map(
    ([ca, { plan, phase, progress }]) => `${ca} #${plan.generation} in phase ${phase} ${JSON.stringify(progress)}`,
  );
  const { certificate, keys, issuer } = files.view;
  return `${name} ${running === null ? "is down" : "runs"} with a certificate of ${certificate.signer}, issuer ${issuer}, keys [${keys}], rotations [${rotations}]`;
}
