/** Connects the witness's administration (lifecycle/src/witness) to the real storage and the peer port. */

import { type HttpClient, specOf } from "@quorate/host/peers/http-client";
import { WitnessStores, type WitnessStoresOptions } from "@quorate/host/witness/witness-stores";
import type { RegistryService } from "@quorate/lifecycle/pki/registry-service";
import { PROBE_BYTES_MAX, type Probe, parseProbe, parseProbeResult } from "@quorate/lifecycle/witness/probe-protocol";
import { runProbe } from "@quorate/lifecycle/witness/probe-responder";
import { type ProbeOutcome, WitnessAdmin } from "@quorate/lifecycle/witness/witness-admin";
import type { MemberView } from "@quorate/member";
import { idText, type Member } from "@quorate/membership";
import { jsonHandler, type PeerCall } from "../peers/router.ts";

/** Longer than the time limit of a storage operation, so that the operator gets the storage's error. */
const STORAGE_PROBE_MS = 30_000;

export interface WitnessDeps extends Omit<WitnessStoresOptions, "timers"> {
  readonly http: HttpClient;
  readonly registry: RegistryService | undefined;
}

export interface WitnessController {
  readonly stores: WitnessStores;
  readonly admin: WitnessAdmin;
  /** Handles POST /members/witness. */
  readonly handleProbe: (call: PeerCall) => void;
}

export function witnessControllerOf(
  member: MemberView,
  { http, registry, ...storage }: WitnessDeps,
): WitnessController {
  const stores = new WitnessStores({ ...storage, timers: member.options.timers });
  const send = ({ peerUrls }: Member, probe: Probe): Promise<ProbeOutcome> => {
    const headers = { "X-Etcd-Cluster-ID": idText(member.state.membership.clusterId) };
    const timeoutMs = member.requestTimeoutMs + (probe.kind === "status" ? 0 : STORAGE_PROBE_MS);
    const spec = specOf("witness", timeoutMs, { headers, body: Buffer.from(JSON.stringify(probe)), isFrequent: true });
    return http.request(peerUrls, spec, ({ status, body }): ProbeOutcome | null => {
      if (status === 404) return { kind: "unsupported" };
      return status === 200 ? parseProbeResult(body.toString("utf8")) : null;
    });
  };
  const answer = (probe: Probe): object | null => (member.isStopping ? null : runProbe(member, stores.at, probe));
  const admin = new WitnessAdmin({ member, registry, storeAt: stores.at, probe: send });
  return { stores, admin, handleProbe: jsonHandler(parseProbe, PROBE_BYTES_MAX, answer) };
}
