/** One form of a caller's IP address, for stamps, logs, metrics and the checks of certificates alike. */

/** The address without the prefix "::ffff:", which IPv4 addresses have on a socket for both versions. */
export function plainAddress(address: string): string {
  return address.startsWith("::ffff:") && address.includes(".") ? address.slice("::ffff:".length) : address;
}
