/**
 * Lists and revokes credentials for an operator. It has two callers: the service quorate.Certificates on
 * the client port, and the peer port routes for commands that hold the member's own key.
 */
import { type CertificateListRequest, type CertificateRevokeRequest, Credential } from "@quorate/api/messages";
import type { CertificateListing, CertificateOperations, RevocationOutcome } from "@quorate/member";
import { NO_BYTES } from "@quorate/platform";
import { BadJoinToken, isJoinTokenText, joinTokenIn, tokenIdOf } from "../join/join-token.ts";
import { CLIENT_NAME } from "./client-name.ts";
import {
  addressOf,
  credentialOf,
  listedRevocation,
  listedRevocations,
  type RegistryView,
  sortedRecords,
} from "./credential-listing.ts";
import { issuedTokenOf } from "./issuance-records.ts";
import { type Issued, Registry, type Revocation } from "./registry.ts";
import type { RegistryService } from "./registry-service.ts";
import { hasRoomForName, RegistryRefusal } from "./revocation.ts";
import { type NameKind, nameTarget, type Resolution, resolveCredential, resolveName } from "./revocation-targets.ts";
import { presentedOf, revocationOf } from "./verdict.ts";

export interface CertificateAdminDeps {
  readonly service: Pick<RegistryService, "refresh" | "revoke">;
  readonly role: () => "voter" | "learner" | "observer";
  readonly view: () => RegistryView;
  /** Returns the record of a PEM certificate. Null if it is malformed, or if this cluster's CA has not signed it. */
  readonly inspectCertificate: (pem: string) => Issued | null;
  /** True if a voter of this cluster has issued the join token with the current CA, and it is unmodified. */
  readonly isGenuineToken: (code: string) => boolean;
  /** The common names of members and observers, which are no client's name. */
  readonly reservedNames: readonly string[];
}

const NAME_KINDS: readonly string[] = ["", "client", "observer", "member", "token"] satisfies NameKind[];
/** The maximum number of certificates that one request may look up. Each costs a signature check. */
const LOOKUPS_MAX = 1000;
/** The maximum length of a name. It is several times that of a join token with the command around it. */
const NAME_LENGTH_MAX = 4096;

/** All methods reject with {@link RegistryRefusal} if they cannot do what is asked. Nothing has changed then. */
export class CertificateAdmin implements CertificateOperations {
  readonly #deps: CertificateAdminDeps;

  constructor(deps: CertificateAdminDeps) {
    this.#deps = deps;
  }

  /** Without a majority of the voters, it lists what this member knows. */
  async list({ certificates }: CertificateListRequest): Promise<CertificateListing> {
    const { service, view, inspectCertificate } = this.#deps;
    this.#requireVoter();
    if (certificates.length > LOOKUPS_MAX)
      throw new RegistryRefusal(`at most ${LOOKUPS_MAX} certificates can be looked up at once`);
    let isCurrent = true;
    await service.refresh().catch((error: unknown) => {
      if (!(error instanceof RegistryRefusal)) throw error;
      isCurrent = false;
    });
    return listingOf(view(), certificates.map(inspectCertificate), isCurrent);
  }

  async revoke(request: CertificateRevokeRequest, by: string): Promise<RevocationOutcome> {
    const { service } = this.#deps;
    this.#requireVoter();
    await service.refresh().catch((cause: unknown) => {
      throw cause instanceof RegistryRefusal
        ? new RegistryRefusal(`nothing was revoked: ${cause.message}`, { cause })
        : cause;
    });
    const view = this.#deps.view();
    const { targets, related, subject } = this.#resolve(request, view);
    const planned = targets.map((each, i): Revocation => ({ ...each, id: `${i}`, revokedAtMs: 0, by, cas: [] }));
    const trial = Registry.EMPTY.with({ revocations: planned });
    const values = new Set(targets.map(({ value }) => value));
    const isCovered = (each: Issued): boolean =>
      (values.has(each.id) || values.has(each.name) || values.has(each.key ?? "") || values.has(addressOf(each))) &&
      revocationOf(trial, presentedOf(each)) !== null;
    const covered = sortedRecords(view.registry.issued.concat(subject ?? []).filter(isCovered)).map((each) =>
      credentialOf(each, view),
    );
    const plan = { covered, related: related.map((each) => credentialOf(each, view)) };
    if (request.dryRun)
      return { ...plan, revocations: planned.map(listedRevocation), confirmations: [], hasQuorum: false };
    const { revocations, hasQuorum, holders } = await service.revoke(targets, by);
    return { ...plan, revocations: revocations.map(listedRevocation), confirmations: [...holders], hasQuorum };
  }

  /** See {@link CertificateOperations.revokeUser}. */
  async revokeUser(name: string, by: string): Promise<void> {
    const { service, view, reservedNames } = this.#deps;
    if (!CLIENT_NAME.test(name) || reservedNames.includes(name)) return;

    this.#requireVoter();
    await service.refresh();
    // Users who never had a client file can fill the list, and must remain deletable then.
    if (!hasRoomForName(view().registry, "name", name)) return;

    const { hasQuorum } = await service.revoke([nameTarget(name)], by);
    if (!hasQuorum) throw new RegistryRefusal("most voters have not stored the revocation");
  }

  /** `subject` describes the certificate or join token that the request holds, if the registry lacks it. */
  #resolve(request: CertificateRevokeRequest, view: RegistryView): Resolution & { readonly subject?: Issued } {
    const { name, kind, certificate } = request;
    if (!NAME_KINDS.includes(kind)) throw new RegistryRefusal("the kind must be client, observer, member or token");
    if ((name === "") === (certificate === "")) throw new RegistryRefusal("give either a name or a certificate");
    if (name.length > NAME_LENGTH_MAX) throw new RegistryRefusal("the name is longer than any name or join token");
    if (this.#deps.reservedNames.includes(name))
      throw new RegistryRefusal(`all members or observers have the name "${name}": give the address of one`);
    if (certificate === "" && !isJoinTokenText(name)) return resolveName(name, kind as NameKind, view);
    const subject = certificate === "" ? this.#tokenIn(name, view) : this.#deps.inspectCertificate(certificate);
    if (subject === null) throw new RegistryRefusal("the certificate was not issued by this cluster's CA");
    const resolution = resolveCredential(subject, view);
    return view.registry.find(subject.kind, subject.id) === undefined ? { ...resolution, subject } : resolution;
  }

  #tokenIn(text: string, { registry, nowMs }: RegistryView): Issued {
    const id = tokenIdOf(joinTokenIn(text));
    const known = registry.find("joinToken", id) ?? registry.find("observerToken", id);
    if (known !== undefined) return known;
    try {
      const record = issuedTokenOf(joinTokenIn(text), nowMs);
      // A mistyped token has another ID. Revoking that ID would report success, and leave the real token valid.
      if (!this.#deps.isGenuineToken(joinTokenIn(text)))
        throw new RegistryRefusal("the join token is not valid in this cluster: is it complete, and of this cluster?");
      return { ...record, isDiscovered: true };
    } catch (error) {
      throw error instanceof BadJoinToken ? new RegistryRefusal(error.message, { cause: error }) : error;
    }
  }

  #requireVoter(): void {
    const role = this.#deps.role();
    if (role !== "voter")
      throw new RegistryRefusal(`this is ${role === "observer" ? "an" : "a"} ${role}, and only voters can do that`);
  }
}

/** Lists the registry. `lookups` are the certificates to report on; null stands for one of another CA. */
export function listingOf(
  view: RegistryView,
  lookups: readonly (Issued | null)[],
  isCurrent: boolean,
): CertificateListing {
  return {
    credentials: sortedRecords(view.registry.issued).map((each) => credentialOf(each, view)),
    revocations: listedRevocations(view.registry),
    lookedUp: lookups.map((each) => (each === null ? Credential.decode(NO_BYTES) : credentialOf(each, view))),
    isCurrent,
  };
}
