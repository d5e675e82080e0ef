/** Finds out which backups there are: by asking every member what its place holds, or by looking into a place. */
import { BackupListRequest, BackupListResponse } from "@quorate/api/messages";
import { StoreError } from "@quorate/client";
import { type Method, methods } from "@quorate/client/cluster";
import { type Backup, backupOf, byTime, listWithSeries, openDestination, readSource } from "@quorate/server/backups";
import { CommandError, EXIT } from "../command-line/command-tree.ts";
import { withFlagNames } from "../ctl/connection-options.ts";
import type { Session } from "../ctl/session.ts";

export interface ListedBackup extends Backup {
  /** A folder, or s3://BUCKET/PREFIX. */
  readonly place: string;
  /** The names of the members that see it there; none if no member was asked. */
  readonly members: readonly string[];
  /** One of these members has a record that its cluster wrote it. */
  readonly isOwn: boolean;
}

export interface Inventory {
  /** The cluster that was asked, hexadecimal; null if none was. */
  readonly clusterId: string | null;
  /** Those that could be listed. */
  readonly places: readonly string[];
  /** The oldest first. */
  readonly backups: readonly ListedBackup[];
  /** A sentence for each member whose backups may be missing. */
  readonly problems: readonly string[];
}

/** What one member has answered, or why it has not. */
export interface MemberListing {
  readonly member: string;
  readonly response: Omit<BackupListResponse, "header"> | string;
}

const BACKUP_LIST: Method<BackupListRequest, BackupListResponse> = {
  path: "/quorate.Backups/BackupList",
  request: BackupListRequest,
  response: BackupListResponse,
  isWrite: false,
  isPrompt: false,
  isLocal: true,
};

const ERROR_EXPLANATIONS: Readonly<Record<string, string>> = {
  UNIMPLEMENTED: "it is etcd, or an older Quorate",
  PERMISSION_DENIED: "only a user with the role root may list them",
};

/** A destination or a backup in it, as it was typed, becomes an absolute path or an s3:// URL. Throws CommandError. */
export function sourceOf(typed: string, environment: NodeJS.ProcessEnv): string {
  try {
    return readSource(typed, environment);
  } catch (error) {
    throw new CommandError(EXIT.badArguments, `cannot read backups from there: ${(error as Error).message}`);
  }
}

/** `text`: from {@link sourceOf}. Rejects with CommandError. */
export async function inventoryOfDestination(text: string, environment: NodeJS.ProcessEnv): Promise<Inventory> {
  const place = await openDestination(text, environment).catch((error: Error) => {
    throw new CommandError(EXIT.badArguments, error.message);
  });
  const listed = await listWithSeries(place).catch((error: Error) => {
    throw new CommandError(EXIT.error, `cannot list ${place.text}: ${error.message}`);
  });
  const backups = listed.map((backup) => ({ ...backup, place: place.text, members: [], isOwn: false }));
  return { clusterId: null, places: [place.text], backups, problems: [] };
}

/** Needs no majority. Rejects with StoreError if no member tells who the members are. */
export async function inventoryOfMembers(session: Session): Promise<Inventory> {
  const connection = await session.connect();
  const { header, members } = await connection.call({ ...methods.memberList, isLocal: true }, {});
  const ask = async (name: string, id: bigint, clientUrls: readonly string[]): Promise<MemberListing> => {
    // The endpoint that was given may be the only way to its member, as behind a forwarded port.
    const endpoints = id === header!.memberId && connection.cluster.addressCount === 1 ? null : clientUrls.join();
    const own = endpoints === null ? null : await session.connectTo(endpoints);
    try {
      const response = await (own ?? connection).call(BACKUP_LIST, {});
      return {
        member: name,
        response: response.header?.memberId === id ? response : "another member answers at its address",
      };
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      return { member: name, response: ERROR_EXPLANATIONS[error.code] ?? error.message };
    } finally {
      own?.cluster.close();
    }
  };
  const started = members.filter(({ clientURLs }) => clientURLs.length > 0);
  const listings = await Promise.all(started.map(({ name, ID, clientURLs }) => ask(name, ID, clientURLs)));
  return { clusterId: header!.clusterId.toString(16), ...mergeListings(listings) };
}

/** A backup that several members see in one place appears once. */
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
      for (const { name, sizeBytes, isOwn, series: told } of response.backups) {
        const backup = backupOf(name, sizeBytes);
        if (backup === null) continue;
        const path = `${place}/${name}`;
        const known = held.get(path);
        const members = [...(known?.members ?? []), member];
        // A member of an earlier release reads no owner markers.
        const series = known?.series || (/^[0-9a-f]{8}$/.test(told) ? told : "");
        held.set(path, { ...backup, series, place, members, isOwn: isOwn || known?.isOwn === true });
      }
    }
  }
  return { places: [...places], backups: [...held.values()].sort(byTime), problems };
}
