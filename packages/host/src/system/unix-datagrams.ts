/** Sends datagrams to Unix sockets, such as systemd's, which Node cannot do. Linux only. */
import { closeSync } from "node:fs";
import { errnoReader, libc } from "./libc.ts";

const AF_UNIX = 1;
const SOCK_DGRAM = 2;
const SOCK_CLOEXEC = 0o2000000;
const MSG_DONTWAIT = 0x40;
const MSG_NOSIGNAL = 0x4000;
/** The maximum length of a socket path or abstract name, including its zero byte. */
const ADDRESS_BYTES_MAX = 108;

/**
 * Returns a function that sends one datagram without blocking. `address` is a path, or "@" followed by an abstract socket
 * name. That function throws an Error with the system's message if the datagram cannot be sent immediately.
 *
 * @throws Error without FFI.
 */
export function datagramSender(address: string): (content: string | Uint8Array) => void {
  const lastError = errnoReader();
  const { socket, sendto } = libc({
    socket: { arguments: ["int32", "int32", "int32"], return: "int32" },
    sendto: { arguments: ["int32", "pointer", "uint64", "int32", "pointer", "uint32"], return: "int64" },
  });

  return (content) => {
    const message = typeof content === "string" ? Buffer.from(content) : content;
    const name = socketAddress(address);
    const descriptor = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (descriptor < 0) throw lastError();

    try {
      const sent = sendto(descriptor, message, BigInt(message.length), MSG_DONTWAIT | MSG_NOSIGNAL, name, name.length);
      if (sent < 0n) throw lastError();
    } finally {
      closeSync(descriptor);
    }
  };
}

/**
 * Encodes the address as a `struct sockaddr_un`. A path ends with a zero byte. An abstract name does not, because the
 * byte would be part of the name.
 */
export function socketAddress(address: string): Buffer {
  const isNamed = address.startsWith("@");
  const path = Buffer.from(isNamed ? `\0${address.slice(1)}` : `${address}\0`);
  if (path.length > ADDRESS_BYTES_MAX) throw new Error(`its address is longer than ${ADDRESS_BYTES_MAX - 1} bytes`);
  // The address family is in native byte order.
  const family = new Uint8Array(Uint16Array.of(AF_UNIX).buffer);
  return Buffer.concat([family, path]);
}
