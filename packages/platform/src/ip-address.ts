/**
 * Normalizes a client's IP address. The same form is then used in log output, metrics, certificate checks, and the
 * record of which client wrote each revision.
 */

/** Strips the prefix "::ffff:", which IPv4 addresses have on a dual-stack socket. */
export function plainAddress(address: string): string {
  return address.startsWith("::ffff:") && address.includes(".") ? address.slice("::ffff:".length) : address;
}
