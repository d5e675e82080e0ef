/**
 * The errors of reading and writing protobuf. Bytes come from sockets and files, so none of these is a failed assertion: the
 * caller refuses what it was given, or ends the process if the bytes are a committed log entry's.
 */
import { Rejection } from "@quorate/platform";

/** The bytes are not a protobuf message we can read. */
export class MalformedMessage extends Error {
  readonly kind = "MalformedMessage";
  readonly reason: string;
  /** Where in the buffer (not in the message) reading stopped. */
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

/** A whole number that must be exact lies outside ±(2^53 - 1), the numbers JavaScript counts without gaps. */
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
