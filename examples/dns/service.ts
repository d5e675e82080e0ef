/**
 * The value of a DNS key: a SkyDNS message, as CoreDNS's etcd plugin reads it.
 *
 *     /skydns/local/example/www/a    {"host": "10.0.0.1", "port": 8080}
 */
import { isIP, isIPv4, isIPv6 } from "node:net";
import { isName } from "./names.ts";

export interface Service {
  /** An IP address or another DNS name. May be empty if `text` is set. */
  readonly host: string;
  /** -1 means no port, and so no SRV record. */
  readonly port: number;
  readonly priority: number;
  /** The SRV weight among services of the same priority. 0 means 100. */
  readonly weight: number;
  readonly text: string;
  /** Whether the host gets an MX record. */
  readonly mail: boolean;
  /** The DNS TTL, in seconds. */
  readonly ttl: number;
  /** The number of labels to strip from the left of an SRV record's target. */
  readonly targetstrip: number;
  /** A response contains only services of the same group. */
  readonly group: string;
}

const NOTHING: Service = {
  host: "",
  port: 0,
  priority: 0,
  weight: 0,
  text: "",
  mail: false,
  ttl: 0,
  targetstrip: 0,
  group: "",
};
const PRIORITY = 10;
const TTL_S = 300;

/**
 * Validates a stored value, for `json()`. As in Go, field names are case-insensitive and unknown fields are ignored.
 */
export function readService(stored: unknown): Service {
  if (typeof stored !== "object" || Array.isArray(stored)) throw new TypeError("it is no object");
  const fields: Record<string, unknown> = { ...NOTHING };
  for (const [name, value] of Object.entries(stored ?? {})) {
    const field = name.toLowerCase();
    if (!Object.hasOwn(NOTHING, field) || value === null) continue;
    if (typeof value !== typeof fields[field]) throw new TypeError(`its ${field} is no ${typeof fields[field]}`);
    if (typeof value === "number" && !Number.isInteger(value)) throw new TypeError(`its ${field} is not whole`);
    fields[field] = value;
  }
  const service = fields as unknown as Service;
  // Unwrap an IPv4-mapped IPv6 address.
  const host = service.host.replace(/^::ffff:(?=\d+\.)/i, "");
  if (host !== "" && !isName(host)) throw new TypeError("its host is no name");
  if (service.ttl < 0 || service.ttl >= 2 ** 32) throw new TypeError("its ttl is out of range");
  return { ...service, host, priority: service.priority || PRIORITY, ttl: service.ttl || TTL_S };
}

/** Returns the record type that a service primarily yields. */
export function typeOf({ host, text }: Service): "A" | "AAAA" | "CNAME" | "TXT" {
  if (isIPv4(host)) return "A";
  if (isIPv6(host)) return "AAAA";
  return text === "" ? "CNAME" : "TXT";
}

export function isAddress({ host }: Service): boolean {
  return isIP(host) !== 0;
}
