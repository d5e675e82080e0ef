/** SkyDNS's rules for combining services into one response: groups, weights and deduplication. */
import type { Answer } from "dns-packet";
import type { NamedService } from "./service-directory.ts";

/** The maximum length of one string in a TXT record. */
const PIECE_BYTES = 255;

/**
 * Keeps the services of one group, and those without a group. The topmost names determine the group; if they disagree,
 * nothing is filtered.
 */
export function ofOneGroup(services: NamedService[]): NamedService[] {
  const depths = services.map(({ name }) => name.split(".").length);
  const top = depths.reduce((least, depth) => Math.min(least, depth), Number.POSITIVE_INFINITY);
  const topmost = services.filter((_, i) => depths[i] === top);
  const group = topmost[0]?.group ?? "";
  if (group === "" || topmost.some((service) => service.group !== "" && service.group !== group)) return services;
  return services.filter((service) => service.group === "" || service.group === group);
}

/** Returns a function that scales SRV weights to a total of 100 per priority. */
export function weightsOf(services: readonly NamedService[]): (service: NamedService) => number {
  const sums = new Map<number, number>();
  for (const { priority, weight } of services) sums.set(priority, (sums.get(priority) ?? 0) + (weight || 100));
  return ({ priority, weight }) => Math.max(1, Math.floor((100 / sums.get(priority)!) * (weight || 100))) & 0xffff;
}

export function piecesOf(text: string): Buffer[] {
  const bytes = Buffer.from(text);
  const count = Math.ceil(bytes.length / PIECE_BYTES);
  return Array.from({ length: count }, (_, i) => bytes.subarray(i * PIECE_BYTES, (i + 1) * PIECE_BYTES));
}

/** Removes duplicate records. */
export function once(records: readonly Answer[]): Answer[] {
  const first = new Map<string, Answer>();
  for (const record of records) {
    const id = JSON.stringify([record.name, record.type, "data" in record && record.data]);
    if (!first.has(id)) first.set(id, record);
  }
  return [...first.values()];
}
