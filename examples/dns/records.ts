/** What SkyDNS' messages mean together: which of them belong into one answer, and how requests are shared among them. */
import type { Answer } from "dns-packet";
import type { NamedService } from "./service-directory.ts";

/** A record holds text in pieces of so many bytes. */
const PIECE_BYTES = 255;

/**
 * Leaves out the services of other groups. The topmost names say which group it is; if they do not agree, there is none.
 */
export function ofOneGroup(services: NamedService[]): NamedService[] {
  const depths = services.map(({ name }) => name.split(".").length);
  const top = depths.reduce((least, depth) => Math.min(least, depth), Number.POSITIVE_INFINITY);
  const topmost = services.filter((_, i) => depths[i] === top);
  const group = topmost[0]?.group ?? "";
  if (group === "" || topmost.some((service) => service.group !== "" && service.group !== group)) return services;
  return services.filter((service) => service.group === "" || service.group === group);
}

/** Shares 100 among the services of each priority. */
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

/** Leaves out records that say the same as one before them. */
export function once(records: readonly Answer[]): Answer[] {
  const first = new Map<string, Answer>();
  for (const record of records) {
    const id = JSON.stringify([record.name, record.type, "data" in record && record.data]);
    if (!first.has(id)) first.set(id, record);
  }
  return [...first.values()];
}
