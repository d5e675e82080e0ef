/**
 * Parses the frames of a WebSocket client (RFC 6455), and passes on message data as it arrives. A message may span
 * several frames, with pings between them. A protocol violation closes the connection with a status code.
 *
 *   byte 0    FIN │ three reserved bits │ opcode
 *   byte 1    MASK │ payload length; 126 or 127 means that 2 or 8 length bytes follow
 *   4 bytes   the masking key, which is XORed with the payload
 */

export const Opcode = { Continuation: 0, Text: 1, Binary: 2, Close: 8, Ping: 9, Pong: 10 } as const;

/** The status codes that are sent in a close frame. */
export const CloseCode = { Normal: 1000, GoingAway: 1001, ProtocolError: 1002 } as const;

export interface FrameSink {
  /** Called with each chunk of a text or binary message. The chunk is valid only during the call. */
  received(bytes: Buffer): void;
  /** Called when a message is complete. The message may have been empty. */
  messageEnded(): void;
  /**
   * Called for a ping. The receiver must reply with a pong that has the same bytes, which are valid only during the
   * call.
   */
  ping(bytes: Buffer): void;
  /**
   * Called when the connection must be closed with `code`, which is null if the client's close frame had none. No more
   * frames are read.
   */
  closed(code: number | null): void;
}

const HEADER_BYTES_MAX = 14;
const CONTROL_BYTES_MAX = 125;

export class FrameReader {
  readonly #sink: FrameSink;
  readonly #header: Buffer = Buffer.alloc(HEADER_BYTES_MAX);
  #headerBytes = 0;
  /** The number of payload bytes of the current frame that are still to arrive; -1 while its header is being read. */
  #payloadLeft = -1;
  #opcode = 0;
  #isFinal = false;
  #maskAt = 0;
  /** The number of payload bytes of the current frame that have arrived. */
  #payloadRead = 0;
  /** True between the first and the final frame of a message. */
  #isInMessage = false;
  readonly #control: Buffer = Buffer.alloc(CONTROL_BYTES_MAX);
  #isClosed = false;

  constructor(sink: FrameSink) {
    this.#sink = sink;
  }

  /**
   * Parses `chunk` from `start`, completing at most `framesMax` frames. Returns the offset at which it stopped. Unmasks
   * the payload in place.
   */
  read(chunk: Buffer, start: number, framesMax: number): number {
    let at = start;
    for (let frames = 0; frames < framesMax && at < chunk.length && !this.#isClosed;) {
      at = this.#payloadLeft < 0 ? this.#readHeader(chunk, at) : this.#readPayload(chunk, at);
      if (this.#payloadLeft !== 0) continue;
      this.#payloadLeft = -1;
      this.#headerBytes = 0;
      frames++;
      this.#frameEnded();
    }
    return this.#isClosed ? chunk.length : at;
  }

  #readHeader(chunk: Buffer, start: number): number {
    const header = this.#header;
    let at = start;
    while (at < chunk.length) {
      header[this.#headerBytes++] = chunk[at++]!;
      if (this.#headerBytes < 2) continue;
      const short = header[1]! & 0x7f;
      const lengthBytes = short === 126 ? 2 : short === 127 ? 8 : 0;
      // An unmasked frame has no masking key to wait for. `#begin` rejects it, whatever its length.
      const maskBytes = (header[1]! & 0x80) === 0 ? 0 : 4;
      if (this.#headerBytes < 2 + lengthBytes + maskBytes) continue;
      this.#maskAt = 2 + lengthBytes;
      this.#begin(lengthBytes === 0 ? short : lengthBytes === 2 ? header.readUInt16BE(2) : readLength(header));
      return at;
    }
    return at;
  }

  /** Validates the header of a frame whose payload has `payloadBytes` bytes. */
  #begin(payloadBytes: number): void {
    const [first, second] = this.#header as unknown as readonly [number, number];
    const opcode = first & 0x0f;
    const isControl = opcode >= Opcode.Close;
    this.#isFinal = (first & 0x80) !== 0;
    this.#opcode = opcode;
    this.#payloadRead = 0;
    const isKnown = opcode <= Opcode.Binary || (isControl && opcode <= Opcode.Pong);
    const hasOrder = isControl || (opcode === Opcode.Continuation) === this.#isInMessage;
    const isWhole = !isControl || (this.#isFinal && payloadBytes <= CONTROL_BYTES_MAX);
    const isPlain = (first & 0x70) === 0 && (second & 0x80) !== 0 && Number.isSafeInteger(payloadBytes);
    if (!isPlain || !isKnown || !hasOrder || !isWhole) {
      this.#close(CloseCode.ProtocolError);
      return;
    }
    this.#payloadLeft = payloadBytes;
    if (!isControl) this.#isInMessage = true;
  }

  #readPayload(chunk: Buffer, start: number): number {
    const count = Math.min(this.#payloadLeft, chunk.length - start);
    const end = start + count;
    const header = this.#header;
    for (let at = start, i = this.#payloadRead; at < end; at++, i++) chunk[at]! ^= header[this.#maskAt + (i & 3)]!;
    if (this.#opcode < Opcode.Close) this.#sink.received(chunk.subarray(start, end));
    else chunk.copy(this.#control, this.#payloadRead, start, end);
    this.#payloadRead += count;
    this.#payloadLeft -= count;
    return end;
  }

  #frameEnded(): void {
    if (this.#isClosed) return;
    const control = this.#control.subarray(0, this.#payloadRead);
    if (this.#opcode === Opcode.Ping) this.#sink.ping(control);
    else if (this.#opcode === Opcode.Close) this.#close(closeCodeOf(control));
    else if (this.#opcode < Opcode.Close && this.#isFinal) {
      this.#isInMessage = false;
      this.#sink.messageEnded();
    }
  }

  #close(code: number | null): void {
    this.#isClosed = true;
    this.#sink.closed(code);
  }
}

/**
 * Returns the status code for the reply to a close frame: the client's own code if that is valid to send, otherwise a
 * protocol error.
 */
function closeCodeOf(payload: Buffer): number | null {
  if (payload.length === 0) return null;
  const code = payload.length === 1 ? 0 : payload.readUInt16BE(0);
  const isDefined = code >= 1000 && code <= 1014 && code !== 1004 && code !== 1005 && code !== 1006;
  return isDefined || (code >= 3000 && code < 5000) ? code : CloseCode.ProtocolError;
}

function readLength(header: Buffer): number {
  return header.readUInt32BE(2) * 2 ** 32 + header.readUInt32BE(6);
}

/** Encodes a server frame. Server frames are never masked. */
export function frameOf(opcode: number, isFinal: boolean, payload: Uint8Array): Buffer {
  const { length } = payload;
  const lengthBytes = length < 126 ? 0 : length < 65_536 ? 2 : 8;
  const frame = Buffer.allocUnsafe(2 + lengthBytes + length);
  frame[0] = (isFinal ? 0x80 : 0) | opcode;
  frame[1] = lengthBytes === 0 ? length : lengthBytes === 2 ? 126 : 127;
  if (lengthBytes === 2) frame.writeUInt16BE(length, 2);
  else if (lengthBytes === 8) frame.writeBigUInt64BE(BigInt(length), 2);
  frame.set(payload, 2 + lengthBytes);
  return frame;
}
