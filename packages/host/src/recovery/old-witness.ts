/**
 * The storage and the machine behind the decisions about the witness of a cluster that a recovery replaces
 * (witness-loss.ts and witness-fencing.ts in lifecycle).
 */
import { deleteOldWitness, drillSignOf } from "@quorate/lifecycle/disaster-recovery/witness-fencing";
import {
  type OldWitness,
  readOldWitness,
  type WitnessReading,
} from "@quorate/lifecycle/disaster-recovery/witness-loss";
import type { WitnessStore } from "@quorate/lifecycle/witness/store";
import type { Platform } from "@quorate/member";
import { parseUrl } from "@quorate/membership";
import { savedSettings } from "../backups/settings-file.ts";
import { kindOf } from "../config/destination-kinds.ts";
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
    return `${location.replace(/\/+$/, "")}/${encodeKey(this.witness)}${kindOf(location).isOnFileSystem ? ".*" : ""}`;
  }

  read(): Promise<WitnessReading> {
    return this.#withStore((store) => readOldWitness(store, this.witness));
  }

  /** See {@link drillSignOf}. `peerUrls` are the URLs of the old member list that the recovered member keeps. */
  async drillSign(peerUrls: readonly string[]): Promise<string | null> {
    // Without a readable list, the recovery counts as a possible drill.
    const cached = readCachedMemberList(this.#dataDirectory)?.witness;
    const fingerprint = cached === undefined ? "" : fingerprintOf(this.#dataDirectory);
    const areHere = await Promise.all(peerUrls.map((url) => leadsToThisMachine(parseUrl(url).host)));
    return drillSignOf(this.witness.witnessId, { cached, fingerprint, hasListedAddress: areHere.includes(true) });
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
