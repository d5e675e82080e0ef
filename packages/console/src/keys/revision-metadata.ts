/** Formats revision metadata for display: time, user and request type. Times are shown in the browser's time zone. */

/** A field is left out if it is unknown or withheld from this user, as in the lines of `/kv/KEY?history`. */
export interface RevisionMetadata {
  /** ISO 8601. */
  readonly time?: string;
  readonly user?: string;
  readonly address?: string;
  readonly request?: string;
}

interface Author {
  /** The user name; if null, `note` explains why. */
  readonly user: string | null;
  readonly note: string;
  /** The address and the request. */
  readonly details: string;
}

export function authorOf({ time, user, address, request }: RevisionMetadata): Author {
  if (request === undefined) return { user: null, note: "unknown", details: "" };
  if (request === "lease-expiry") return { user: null, note: "nobody", details: "lease expired" };
  const how = request === "lease-revoke" ? "lease revoked" : request;
  const details = `${how} from ${address === "local" ? "a Unix socket" : (address ?? "unknown address")}`;
  if (user !== undefined) return { user, note: "", details };
  if (address !== undefined) return { user: null, note: "not logged in", details };
  // A member that records the time also records the address, so the address must have been withheld.
  if (time !== undefined) return { user: null, note: "only root sees who", details: how };
  return { user: null, note: "unknown", details: how };
}

/** "2026-12-24 18:00:00" for a Unix time in ms. */
export function timeText(timeMs: number): string {
  const localMs = timeMs - new Date(timeMs).getTimezoneOffset() * 60_000;
  return new Date(localMs).toISOString().replace("T", " ").slice(0, -".000Z".length);
}

/** "Europe/Berlin" */
export function timeZoneName(): string {
  return Intl.DateTimeFormat().resolvedOptions().timeZone;
}
