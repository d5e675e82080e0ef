/**
 * Parses the unencrypted TLS ClientHello to detect clients that speak only HTTP/2, such as gRPC clients. At the
 * connection limit, such a client can then be rejected before the server spends CPU time on the handshake. Formats: RFC
 * 8446, section 4.1.2, and RFC 7301, section 3.1.
 */
const CLIENT_HELLO = 1;
const PROTOCOL_NEGOTIATION = 16;
const RECORD_HEADER_BYTES = 5;
const MOST_RECORD_BYTES = 16 * 1024;
/** The size of the record header, the message header, the version and the random bytes. */
const BEFORE_SESSION_ID = RECORD_HEADER_BYTES + 4 + 2 + 32;

/**
 * Returns true if the client offers only HTTP/2, and false if it does not. Returns null if more bytes are needed. Also
 * returns false if the first record is not a complete ClientHello; the handshake then determines the protocol.
 * `received` must begin with a handshake record.
 */
export function speaksOnlyHttp2(received: Buffer): boolean | null {
  if (received.length < RECORD_HEADER_BYTES) return null;
  const recordBytes = received.readUInt16BE(3);
  if (recordBytes > MOST_RECORD_BYTES) return false;
  if (received.length < RECORD_HEADER_BYTES + recordBytes) return null;
  const hello = received.subarray(0, RECORD_HEADER_BYTES + recordBytes);
  if (hello[RECORD_HEADER_BYTES] !== CLIENT_HELLO) return false;
  try {
    let at = BEFORE_SESSION_ID;
    at += 1 + hello.readUInt8(at);
    at += 2 + hello.readUInt16BE(at); // Skip the cipher suites.
    at += 1 + hello.readUInt8(at); // Skip the compression methods.
    at += 2; // Skip the field with the length of all extensions.
    while (at < hello.length) {
      const type = hello.readUInt16BE(at);
      const end = at + 4 + hello.readUInt16BE(at + 2);
      if (type === PROTOCOL_NEGOTIATION) return !hello.subarray(at + 4, end).includes("http/1.1");
      at = end;
    }
  } catch (error) {
    // The message is shorter than its length fields declare.
    if (!(error instanceof RangeError)) throw error;
  }
  return false;
}
