/** DNS names and their keys in the store. Names are case-insensitive. */

/** The prefix of all DNS keys. */
export const PREFIX = "/skydns/";

/** Normalizes a name for comparison: lowercase, without a trailing dot. */
export function plain(name: string): string {
  return name.toLowerCase().replace(/\.$/, "");
}

/** True if `name` is `parent` or one of its subdomains. */
export function isWithin(name: string, parent: string): boolean {
  return `.${plain(name)}`.endsWith(`.${plain(parent)}`);
}

/** True if `name` is within DNS's length limits and has no empty label. */
export function isName(name: string): boolean {
  const labels = name.replace(/\.$/, "").split(".");
  return Buffer.byteLength(name) <= 253 && labels.every((label) => label !== "" && Buffer.byteLength(label) <= 63);
}

/** Removes `count` labels from the left, unless none would remain. */
export function withoutLabels(name: string, count: number): string {
  const labels = plain(name).split(".");
  return count > 0 && count < labels.length ? labels.slice(count).join(".") : name;
}

/** The key of a name: its labels from right to left. */
export function keyOf(name: string): string {
  return PREFIX + plain(name).split(".").reverse().join("/");
}

/** Converts a key back to its DNS name. */
export function nameOf(key: string): string {
  return key.slice(PREFIX.length).split("/").filter(Boolean).reverse().join(".");
}
