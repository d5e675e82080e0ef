/**
 * The storage and the machine behind the decisions about the witness of a cluster that a recovery replaces
 * (witness-loss.ts and witness-fencing.ts in lifecycle).
 */
import { deleteOldWitness, drillSignOf } from "@quorate/lifecycle/disaster-recovery/witness-fencing";
import {
  type OldWitness,
  readOldWitness,
  type WitnessReading,
  witnessLossOf,
} from "@quorate/lifecycle/disaster-recovery/witness-loss";
import type { WitnessStore } from "@quorate/lifecycle/witness/store";
import type { ForceNewClusterPlan, Platform } from "@quorate/member";
import { idText, parseUrl, type Witness } from "@quorate/membership";
import { savedSettings } from "../backups/settings-file.ts";
import type { Config } from "../config/config.ts";
import { fingerprintOf } from "../data-directory/directory-location.ts";
import { readCachedMemberList } from "../data-directory/member-list-cache.ts";
import { leadsToThisMachine } from "../system/wait-notice.ts";
import { encodeKey } from "../witness/record-codec.ts";
import { WitnessStores } from "../witness/witness-stores.ts";

type Deps = Pick<Platform, "log" | "timers">;

/** A recovery's access to the old cluster's witness. No method rejects because of the storage. */
export class OldWitnessAccess {
  readonly witness: OldWitness;
  readonly #dataDirectory: string;
  readonly #deps: Deps;

  constructor(witness: OldWitness, dataDirectory: string, deps: Deps) {
    this.witness = witness;
    this.#dataDirectory = dataDirectory;
    this.#deps = deps;
  }

  /** The record's s3:// URL, or the pattern of its file, whose name changes with each write. */
  get recordPath(): string {
    const { location } = this.witness;
    return `${location.replace(/\/+$/, "")}/${encodeKey(this.witness)}${location.startsWith("s3://") ? "" : ".*"}`;
  }

  read(): Promise<WitnessReading> {
    return this.#withStore((store) => readOldWitness(store, this.witness));
  }

  /** See {@link drillSignOf}. `peerUrls` are the URLs of the old member list that the recovered member keeps. */
  async drillSign(peerUrls: readonly string[]): Promise<string | null> {
    const cached = readCachedMemberList(this.#dataDirectory)?.witness;
    return drillSignOf(this.witness.witnessId, {
      cached,
      fingerprint: cached === undefined ? "" : fingerprintOf(this.#dataDirectory),
      hasListedAddress: (await Promise.all(peerUrls.map((url) => leadsToThisMachine(parseUrl(url).host)))).includes(
        true,
      ),
    });
  }

  /** See {@link deleteOldWitness}. */
  delete(): Promise<string | null> {
    return this.#withStore((store) => deleteOldWitness(store, this.witness));
  }

  #withStore<Result>(use: (store: WitnessStore) => Promise<Result>): Promise<Result> {
    const { log, timers } = this.#deps;
    const stores = new WitnessStores({ log, timers, backups: savedSettings(this.#dataDirectory) });
    return use(stores.at(this.witness.location)).finally(() => stores.close());
  }
}

/** Logs what --force-new-cluster may lose, and deletes the witness's record, or logs why it remains. */
export async function fenceWitnessOfForcedStart(
  { id: witnessId, location, sequence }: Witness,
  { clusterId, memberId, own, others, lastEntry, state }: ForceNewClusterPlan,
  { dataDirectory, advertisePeerUrls }: Pick<Config, "advertisePeerUrls" | "dataDirectory">,
  deps: Deps,
): Promise<void> {
  const { log } = deps;
  const access = new OldWitnessAccess({ clusterId, witnessId, location, sequence }, dataDirectory, deps);
  const members = own === undefined ? others : [own, ...others];
  const removedIds = state.membership.removedIds();
  const loss = witnessLossOf(await access.read(), { members, removedIds, seenIds: [memberId], lastEntry });
  if (loss !== null) {
    log.warn("--force-new-cluster loses any writes that other members acknowledged with the witness", {
      ...(loss.kind === "behind" ? { "remote-peer-id": idText(loss.leaderId) } : { problem: loss.problem }),
      advice: 'keep their data directories for "quorate cluster merge"',
    });
  }
  const keptUrls = own?.peerUrls.filter((url) => advertisePeerUrls.includes(url)) ?? [];
  const reason = (await access.drillSign(keptUrls)) ?? (await access.delete());
  const record = access.recordPath;
  if (reason === null) log.info("deleted the record of the old cluster's witness", { record });
  else {
    log.warn("the witness's record was not deleted, so a removed member could use it to run a second cluster", {
      record,
      reason,
      advice: "delete the record, unless this is a drill or a clone and the old cluster stays in use",
    });
  }
  log.warn("the forced cluster has no witness", {
    advice: 'when it has two voting members again, add one with "quorate cluster witness LOCATION"',
  });
}
