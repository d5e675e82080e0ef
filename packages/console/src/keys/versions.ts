/** Reads the versions of a key that no compaction has removed yet. */

import { CallError, type Member, readLines } from "../member/api-client.ts";
import { bytesOfBase64, pathOfKey } from "../member/bytes.ts";
import type { RevisionMetadata } from "./revision-metadata.ts";

/** One uncompacted version of a key. */
export interface Version {
  readonly revision: number;
  /** The number of writes to the key since its creation; 0 if this version is a deletion. */
  readonly version: number;
  /** The key's value; empty if this version is a deletion. */
  readonly value: Uint8Array;
  /** The lease ID in hexadecimal; null if the version has no lease. */
  readonly lease: string | null;
  readonly stamp: RevisionMetadata;
}

export interface Versions {
  readonly versions: readonly Version[];
  /** The revision at which the next page starts; null if no older version remains. */
  readonly next: number | null;
}

/** A page of the history holds at most VERSIONS versions and at most BYTES bytes. */
const VERSIONS = 20;
const BYTES = 4 * 1024 * 1024;

interface JsonVersion extends RevisionMetadata {
  readonly type: "put" | "delete";
  readonly revision: number;
  readonly version?: number;
  readonly value?: string;
  readonly valueBase64?: string;
  readonly lease?: string;
}

/** Reads one page of the key's history, from `revision` backward. */
export function readVersions(
  member: Member,
  key: Uint8Array,
  revision: number,
  signal: AbortSignal,
): Promise<Versions> {
  const path = `/kv/${pathOfKey(key)}?history&limit=${VERSIONS}&revision=${revision}`;
  const asked = member.readWithFallback((isSerializable, signal) => {
    return member.ask(isSerializable ? `${path}&serializable` : path, null, signal);
  }, signal);
  return readPage(asked);
}

/**
 * Reads the key's last write or deletion. Resolves with null if none is kept. The read is always linearizable, because
 * a write depends on it.
 */
export async function readLastVersion(member: Member, key: Uint8Array): Promise<Version | null> {
  const { versions } = await readPage(member.ask(`/kv/${pathOfKey(key)}?history&limit=1`, null));
  return versions[0] ?? null;
}

async function readPage(asked: Promise<Response>): Promise<Versions> {
  const response = await asked.catch((error) => {
    if (error instanceof CallError && error.status === 404) return null;
    throw error;
  });
  const versions: Version[] = [];
  if (response === null) return { versions, next: null };
  let bytes = 0;
  let isCut = false;
  await readLines(response, (line) => {
    const version = versionOf(JSON.parse(line) as JsonVersion);
    versions.push(version);
    bytes += version.value.length;
    isCut = bytes >= BYTES;
    return !isCut;
  });
  const hasMore = isCut || response.headers.has("link");
  return { versions, next: hasMore && versions.length > 0 ? versions.at(-1)!.revision - 1 : null };
}

function versionOf({ revision, version = 0, value = "", valueBase64, lease, ...stamp }: JsonVersion): Version {
  const bytes = valueBase64 === undefined ? new TextEncoder().encode(value) : bytesOfBase64(valueBase64);
  return { revision, version, value: bytes, lease: lease ?? null, stamp };
}
