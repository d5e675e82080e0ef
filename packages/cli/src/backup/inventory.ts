/**
 * Builds the inventory of backups, either by querying every member for the contents of its backup destination, or by
 * listing a destination directly.
 */
import { BackupListRequest, BackupListResponse } from "@quorate/api/messages";
import { type Backup, backupOf, byTime } from "@quorate/backups/format/backup-names";
import { StoreError } from "@quorate/client";
import { methods } from "@quorate/client/cluster";
import { listWithMarkers, openDestination } from "@quorate/host/backups";
import { CommandError, UsageError } from "../command/errors.ts";
import { withFlagNames } from "../session/connection-options.ts";
import { ownMethod } from "../session/own-methods.ts";
import type { Session } from "../session/session.ts";

export interface ListedBackup extends Backup {
  /** The backup destination: a directory, or s3://BUCKET/PREFIX. */
  readonly place: string;
  /** The names of the members that list this backup; empty if the destination was listed directly. */
  readonly members: readonly string[];
  /** True if the queried cluster wrote this backup, according to a member that lists the backup. */
  readonly isOwn: boolean;
}

export interface Inventory {
  /** The ID of the queried cluster, in hexadecimal; null if the destination was listed directly. */
  readonly clusterId: string | null;
  /** The backup destinations that could be listed. */
  readonly places: readonly string[];
  /** The backups, oldest first. */
  readonly backups: readonly ListedBackup[];
  /** One message for each member whose backups may be missing from the inventory. */
  readonly problems: readonly string[];
}

/** One member's backup list, or the reason why the member did not return one. */
export interface MemberListing {
  readonly member: string;
  readonly response: Omit<BackupListResponse, "header"> | string;
}

const BACKUP_LIST = ownMethod("Backups/BackupList", BackupListRequest, BackupListResponse, { isLocal: true });

const ERROR_EXPLANATIONS: Readonly<Record<string, string>> = {
  UNIMPLEMENTED: "it is etcd",
  PERMISSION_DENIED: "listing them needs a role that may observe the cluster",
};

/** Lists a backup destination directly. `text` is an absolute path or an s3:// URL. Rejects with CommandError. */
export async function inventoryOfDestination(text: string, environment: NodeJS.ProcessEnv): Promise<Inventory> {
  const place = await openDestination(text, environment).catch((error: Error) => {
    throw new UsageError(error.message);
  });
  const listed = await listWithMarkers(place).catch((error: Error) => {
    throw new CommandError(`cannot list ${place.text}: ${error.message}`);
  });
  const backups = listed.map((backup) => ({ ...backup, place: place.text, members: [], isOwn: false }));
  return { clusterId: null, places: [place.text], backups, problems: [] };
}

/** Collects the backup lists of all members. Works without a quorum. Rejects like {@link listingsOfMembers}. */
export async function inventoryOfMembers(session: Session): Promise<Inventory> {
  const { clusterId, listings } = await listingsOfMembers(session);
  return { clusterId, ...mergeListings(listings) };
}

/**
 * Has the members list their destinations, by default all. Rejects with StoreError if no member returns the member list.
 * `refusedMs` limits the wait for a member that refuses connections; by default --command-timeout does.
 */
export async function listingsOfMembers(
  session: Session,
  refusedMs?: number,
  isAsked: (name: string) => boolean = () => true,
): Promise<{ clusterId: string; listings: MemberListing[] }> {
  const cluster = await session.connect();
  const { header, members } = await session.call({ ...methods.memberList, isLocal: true }, {});
  const ask = async (name: string, id: bigint, clientUrls: readonly string[]): Promise<MemberListing> => {
    // If this member responded at the user's endpoint, keep using that endpoint. The member's advertised URLs may be
    // unreachable, for example if the endpoint is a forwarded port.
    const endpoints = id === header!.memberId && cluster.endpointCount === 1 ? null : clientUrls.join();
    const own = endpoints === null ? null : await session.connectTo(endpoints, undefined, refusedMs);
    try {
      const response = await (own ?? cluster).call(BACKUP_LIST, {});
      return {
        member: name,
        response: response.header?.memberId === id ? response : "another member answers at its address",
      };
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      return { member: name, response: ERROR_EXPLANATIONS[error.code] ?? error.message };
    } finally {
      own?.close();
    }
  };
  const started = members.filter(({ name, clientURLs }) => clientURLs.length > 0 && isAsked(name));
  const listings = await Promise.all(started.map(({ name, ID, clientURLs }) => ask(name, ID, clientURLs)));
  return { clusterId: header!.clusterId.toString(16), listings };
}

/** Parses a member's list. */
export function backupsIn({ backups }: Pick<BackupListResponse, "backups">): Omit<ListedBackup, "members" | "place">[] {
  return backups.flatMap(({ name, sizeBytes, isOwn, series }) => {
    const backup = backupOf(name, sizeBytes);
    return backup === null ? [] : { ...backup, series: /^[0-9a-f]{8}$/.test(series) ? series : "", isOwn };
  });
}

/** Merges the members' lists. A backup that several members list in the same destination appears once. */
export function mergeListings(listings: readonly MemberListing[]): Omit<Inventory, "clusterId"> {
  const places = new Set<string>();
  const problems: string[] = [];
  const held = new Map<string, ListedBackup>();
  for (const { member, response } of listings.toSorted((a, b) => a.member.localeCompare(b.member))) {
    if (typeof response === "string") problems.push(`${member} did not list its backups: ${withFlagNames(response)}`);
    else if (response.problem !== "") problems.push(`${member} cannot list ${response.place}: ${response.problem}`);
    else if (response.place !== "") {
      const { place } = response;
      places.add(place);
      for (const { isOwn, ...backup } of backupsIn(response)) {
        const path = `${place}/${backup.name}`;
        const known = held.get(path);
        const members = [...(known?.members ?? []), member];
        const series = known?.series || backup.series;
        held.set(path, { ...backup, series, place, members, isOwn: isOwn || known?.isOwn === true });
      }
    }
  }
  return { places: [...places], backups: [...held.values()].sort(byTime), problems };
}
