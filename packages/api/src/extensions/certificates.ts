/**
 * The messages of quorate.Certificates, which lists and revokes what the built-in CA has issued.
 * proto/quorate/certificates.proto lists the values of each `kind` and `state`. Times are in milliseconds since 1970.
 */
import { ResponseHeader, type WithHeader } from "../messages/cluster.ts";
import { bool, embedded, int64, type MessageType, message, repeated, string } from "../messages/message-type.ts";

/** A certificate or join token. It holds no secret. */
export interface Credential {
  readonly kind: string;
  /** A client certificate's serial number, the fingerprint of an observer's or member's key, or a join token's ID. */
  readonly id: string;
  /** The name of the client, observer or member; "" if it is unknown. */
  readonly name: string;
  /** The address of the observer or member. */
  readonly address: string;
  readonly state: string;
  /** The fingerprint of the issuing CA's key. */
  readonly ca: string;
  /** 0 if the issuer left no record, as earlier releases do. */
  readonly issuedAtMs: number;
  readonly expiresAtMs: number;
  /** 0 unless it is revoked. */
  readonly revokedAtMs: number;
  readonly revokedBy: string;
  /** The ID of the token with which the observer or member joined; "" if it is unknown. */
  readonly tokenId: string;
}
export const Credential: MessageType<Credential> = message("quorate.Credential", {
  kind: string(1),
  id: string(2),
  name: string(3),
  address: string(4),
  state: string(5),
  ca: string(6),
  issuedAtMs: int64(7, "issued_at_ms"),
  expiresAtMs: int64(8, "expires_at_ms"),
  revokedAtMs: int64(9, "revoked_at_ms"),
  revokedBy: string(10, "revoked_by"),
  tokenId: string(11, "token_id"),
});

/** An entry in the list of revocations. */
export interface Revocation {
  /** What `value` is: "name", "address", "key", "serial" or "token". */
  readonly kind: string;
  readonly value: string;
  /** Whose credential it is, such as "observer edge-1". */
  readonly label: string;
  readonly revokedAtMs: number;
  readonly revokedBy: string;
}
export const Revocation: MessageType<Revocation> = message("quorate.Revocation", {
  kind: string(1),
  value: string(2),
  label: string(3),
  revokedAtMs: int64(4, "revoked_at_ms"),
  revokedBy: string(5, "revoked_by"),
});

/** Whether a member or observer enforces a revocation. */
export interface Confirmation {
  readonly role: string;
  readonly id: string;
  readonly name: string;
  readonly state: string;
}
export const Confirmation: MessageType<Confirmation> = message("quorate.Confirmation", {
  role: string(1),
  id: string(2),
  name: string(3),
  state: string(4),
});

export interface CertificateListRequest {
  /** PEM certificates to look up. They need not be on record. */
  readonly certificates: readonly string[];
}
export const CertificateListRequest: MessageType<CertificateListRequest> = message("quorate.CertificateListRequest", {
  certificates: repeated(string(1)),
});

export interface CertificateListResponse extends WithHeader {
  readonly credentials: readonly Credential[];
  readonly revocations: readonly Revocation[];
  /** One item for each certificate of the request. Its fields are empty if another CA has issued the certificate. */
  readonly lookedUp: readonly Credential[];
  /** False if a majority of the voters could not be asked, so that the lists may lack recent changes. */
  readonly isCurrent: boolean;
}
export const CertificateListResponse: MessageType<CertificateListResponse> = message(
  "quorate.CertificateListResponse",
  {
    header: embedded(1, () => ResponseHeader),
    credentials: repeated(embedded(2, () => Credential)),
    revocations: repeated(embedded(3, () => Revocation)),
    lookedUp: repeated(embedded(4, () => Credential, "looked_up")),
    isCurrent: bool(5, "is_current"),
  },
);

export interface CertificateRevokeRequest {
  /** A name, an address, a join token, or the beginning of a credential's ID. */
  readonly name: string;
  /** Says what `name` is: "client", "observer", "member" or "token". "" means whatever has that name. */
  readonly kind: string;
  /** A PEM certificate to revoke, instead of `name`. */
  readonly certificate: string;
  readonly dryRun: boolean;
}
export const CertificateRevokeRequest: MessageType<CertificateRevokeRequest> = message(
  "quorate.CertificateRevokeRequest",
  { name: string(1), kind: string(2), certificate: string(3), dryRun: bool(4, "dry_run") },
);

export interface CertificateRevokeResponse extends WithHeader {
  readonly revocations: readonly Revocation[];
  /** The credentials on record that the revocations cover, in their state before the call. */
  readonly covered: readonly Credential[];
  /** Credentials that stay valid and may be in the same hands, such as the token with which an observer joined. */
  readonly related: readonly Credential[];
  /** Empty for a dry run. */
  readonly confirmations: readonly Confirmation[];
  /** True if a majority of the voters have stored the revocations. */
  readonly hasQuorum: boolean;
}
export const CertificateRevokeResponse: MessageType<CertificateRevokeResponse> = message(
  "quorate.CertificateRevokeResponse",
  {
    header: embedded(1, () => ResponseHeader),
    revocations: repeated(embedded(2, () => Revocation)),
    covered: repeated(embedded(3, () => Credential)),
    related: repeated(embedded(4, () => Credential)),
    confirmations: repeated(embedded(5, () => Confirmation)),
    hasQuorum: bool(6, "has_quorum"),
  },
);
