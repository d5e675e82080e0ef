/** The messages of quorate.Witness, which adds, moves and removes the cluster's witness. */
import { ResponseHeader, type WithHeader } from "../messages/cluster.ts";
import { bool, embedded, int64, type MessageType, message, repeated, string } from "../messages/message-type.ts";

export interface WitnessSetRequest {
  /** An absolute path that all voters share, or s3://BUCKET/PREFIX. */
  readonly location: string;
}
export const WitnessSetRequest: MessageType<WitnessSetRequest> = message("quorate.WitnessSetRequest", {
  location: string(1),
});

export type WitnessRemoveRequest = Record<never, never>;
export const WitnessRemoveRequest: MessageType<WitnessRemoveRequest> = message("quorate.WitnessRemoveRequest", {});

export interface WitnessResponse extends WithHeader {
  /** False if the cluster already was as requested. */
  readonly isChanged: boolean;
  /** The location of the witness that was removed or replaced; "" if there was none. */
  readonly previousLocation: string;
  /** The latency of a write to the storage from the slowest voter; 0 after a removal. */
  readonly writeMs: number;
  /** Messages for the operator about what could not be cleaned up. */
  readonly warnings: readonly string[];
}
export const WitnessResponse: MessageType<WitnessResponse> = message("quorate.WitnessResponse", {
  header: embedded(1, () => ResponseHeader),
  isChanged: bool(2, "is_changed"),
  previousLocation: string(3, "previous_location"),
  writeMs: int64(4, "write_ms"),
  warnings: repeated(string(5)),
});
