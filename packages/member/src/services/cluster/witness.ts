/** Implements quorate.Witness. The server supplies the operations (lifecycle/src/witness/witness-admin.ts). */
import { WitnessRemoveRequest, WitnessResponse, WitnessSetRequest } from "@quorate/api/messages";
import type { Method } from "@quorate/rpc";
import { unary } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";
import { operationCalls } from "../operation-calls.ts";

export type WitnessChange = Partial<Omit<WitnessResponse, "header">>;

/** Each operation rejects with an Error whose message is for the operator. */
export interface WitnessOperations {
  /** Adds or moves the witness, or replaces a lost record. `location` is an absolute path, or s3://BUCKET/PREFIX. */
  set(location: string): Promise<WitnessChange>;
  remove(): Promise<WitnessChange>;
}

export function witnessMethods(
  member: Pick<MemberView, "flush" | "id" | "state">,
  operations?: WitnessOperations,
): [string, Method][] {
  const serve = operationCalls(member, operations, "only a voting member can change the witness");
  return [
    unary("/quorate.Witness/WitnessSet", WitnessSetRequest, (call, { location }) => {
      void serve(call, WitnessResponse, (each) => each.set(location));
    }),
    unary("/quorate.Witness/WitnessRemove", WitnessRemoveRequest, (call) => {
      void serve(call, WitnessResponse, (each) => each.remove());
    }),
  ];
}
