/** Formats revision metadata for display: time, user and request type. Times are shown in the browser's time zone. */

/**
 * When a revision was written, by whom and by which request. A field is omitted if it is unknown or hidden from this
 * user, as in the output of `/kv/KEY?history`.
 */
export interface RevisionMetadata {
  /** The time of the change, in ISO 8601 format. */
  readonly time?: string;
  readonly user?: string;
  readonly address?: string;
  readonly request?: string;
}

interface Author {
  /** The user name; if null, `note` explains why. */
  readonly user: string | null;
  readonly note: string;
  /** The request type and the client's address, as display text. */
  readonly details: string;
}

export function authorOf({ time, user, address, request }: RevisionMetadata): Author {
  if (request === undefined) return { user: null, note: "unknown", details: "" };
  if (request === "lease-expiry") return { user: null, note: "nobody", details: "lease expired" };
  const how = request === "lease-revoke" ? "lease revoked" : request;
  const details = `${how} from ${address === "local" ? "a Unix socket" : (address ?? "unknown address")}`;
  if (user !== undefined) return { user, note: "", details };
  if (address !== undefined) return { user: null, note: "not logged in", details };
  // A member always records the client's address along with the time of a change. If the time is present but the
  // address is missing, the member has hidden the address from this user.
  if (time !== undefined) return { user: null, note: "hidden from you", details: how };
  return { user: null, note: "unknown", details: how };
}

/** Returns the name of the browser's time zone, such as "Europe/Berlin". */
export function timeZoneName(): string {
  return Intl.DateTimeFormat().resolvedOptions().timeZone;
}
