/** The messages between `quorate cluster certificates` and the member on its machine, for CA rotation. All are JSON. */
import type { OldClient } from "@quorate/lifecycle/pki/old-clients";
import type { Pins } from "@quorate/lifecycle/pki/rotation-admin";

export { Phase } from "@quorate/lifecycle/pki/rotation";
export type { DropOutcome, ObserverPin, Pins, RotationStatus } from "@quorate/lifecycle/pki/rotation-admin";

/** Each action but "oldClients" calls a method of RotationAdmin. `ca` is the fingerprint of the new CA. */
export type RotationRequest =
  | { readonly action: "plan" | "status" | "oldClients" }
  | { readonly action: "begin"; readonly pins: Pins }
  | { readonly action: "finish" | "drop"; readonly ca: string };

export interface OldClientList {
  readonly clients: readonly OldClient[];
  /** The names of the members that did not say which clients have connected to them. */
  readonly silentMembers: readonly string[];
  /** True if the cluster has observers, whose clients the members do not see. */
  readonly hasObservers: boolean;
}
