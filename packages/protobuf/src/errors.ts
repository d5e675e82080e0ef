/**
 * The errors of decoding and encoding protobuf. The bytes come from sockets and files, so these are not assertion
 * failures: the caller rejects the input, or exits the process if the bytes belong to a committed Raft entry.
 */
import { Rejection } from "@quorate/platform";

/** The bytes are not a protobuf message we can read. */
export class MalformedMessage extends Error {
  readonly kind = "MalformedMessage";
  readonly reason: string;
  /** The offset at which decoding stopped, relative to the buffer and not to the message. */
  readonly offset: number;
  constructor(reason: string, offset: number) {
    super(`malformed message: ${reason} at byte ${offset}`);
    this.name = "MalformedMessage";
    this.reason = reason;
    this.offset = offset;
  }
}

/** The message has more values than the caller is willing to decode: see {@link Reader.valuesMax}. */
export class TooManyValues extends Rejection {
  readonly kind = "TooManyValues";
  constructor(valuesMax: number) {
    super(`message of more than ${valuesMax} values`);
    this.name = "TooManyValues";
  }
}

/** An integer that must be exact is outside ±(2^53 - 1), JavaScript's safe integer range. */
export class InexactInteger extends Error {
  readonly kind = "InexactInteger";
  constructor(operation: "read" | "write", value: bigint | number, offset: number) {
    super(`${operation} of integer ${value} at byte ${offset}: beyond 2^53 - 1`);
    this.name = "InexactInteger";
  }
}

/** A message would need more bytes than a {@link Writer} may grow to. */
export class MessageTooLarge extends Error {
  readonly kind = "MessageTooLarge";
  constructor(sizeBytes: number, limitBytes: number) {
    super(`encoded message needs ${sizeBytes} bytes, more than ${limitBytes}`);
    this.name = "MessageTooLarge";
  }
}
