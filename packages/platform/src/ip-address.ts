/**
 * Normalizes a client's IP address, so that revision metadata, log output, metrics and certificate checks all use the
 * same form.
 */

/** Strips the prefix "::ffff:", which IPv4 addresses have on a dual-stack socket. */
export function plainAddress(address: string): string {
  return address.startsWith("::ffff:") && address.includes(".") ? address.slice("::ffff:".length) : address;
}
