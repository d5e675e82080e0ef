/**
 * Offers the listing and revocation of credentials to both of their callers: the service quorate.Certificates on the
 * client port, and the peer port routes for commands that hold this member's key. The code behind them is loaded at the
 * first call.
 */

import { MEMBER_NAME, OBSERVER_NAME } from "@quorate/host/config/address-flag";
import type { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { isGenuine } from "@quorate/lifecycle/join/join-token";
import type { Admission } from "@quorate/lifecycle/pki/admission";
import { type CertificateOperations, type Member, revocationText } from "@quorate/member";
import type { RouteHandlers } from "../peers/router.ts";
import { jsonRoute } from "./own-key-routes.ts";

export function certificateOperationsOf(member: Member, admission: Admission<BuiltInCa>): CertificateOperations {
  const { service, files: ca } = admission;
  const { clock } = admission.deps;
  const load = async (): Promise<CertificateOperations> => {
    const { CertificateAdmin } = await import("@quorate/lifecycle/pki/certificate-admin");
    const { inspectCertificate, listedMembers } = await import("@quorate/host/pki/registry-view");
    return new CertificateAdmin({
      service,
      role: () => {
        if (member.upstream !== null) return "observer";
        return member.state.membership.voters().some(({ id }) => id === member.id) ? "voter" : "learner";
      },
      view: () => {
        const { membership } = member.state;
        return {
          registry: service.current,
          members: listedMembers(membership.members(), member.id, service.current, ca),
          isRemoved: (id) => /^[0-9a-f]+$/.test(id) && membership.isRemoved(BigInt(`0x${id}`)),
          nowMs: clock.wallMs(),
        };
      },
      inspectCertificate: (pem) => inspectCertificate(pem, ca, clock.wallMs()),
      isGenuineToken: (code) => ca.hasKey && isGenuine(code, ca.joinTokenSecret),
      reservedNames: [MEMBER_NAME, OBSERVER_NAME],
    });
  };
  return {
    list: async (request) => (await load()).list(request),
    revoke: async (request, by) => (await load()).revoke(request, by),
    revokeUser: async (name, by) => (await load()).revokeUser(name, by),
  };
}

/** Returns the handlers of the routes for commands on this machine. */
export function certificateRoutes(operations: CertificateOperations, member: Member): RouteHandlers {
  const textOf = (value: unknown): string => (typeof value === "string" ? value : "");
  return {
    certificates: jsonRoute(({ certificates }) =>
      operations.list({ certificates: Array.isArray(certificates) ? certificates.map(textOf) : [] }),
    ),
    revoke: jsonRoute(async ({ name, kind, certificate, dryRun, user }, { audit }) => {
      const subject = { name: textOf(name), kind: textOf(kind), certificate: textOf(certificate) };
      const own = member.state.membership.members().find(({ id }) => id === member.id);
      audit?.({ fields: { local_user: textOf(user), dry_run: dryRun === true } });
      const response = await operations.revoke(
        { ...subject, dryRun: dryRun === true },
        `${textOf(user)} on ${own?.name}`,
      );
      audit?.({ fields: { revoked: response.revocations.map(revocationText) } });
      return response;
    }),
  };
}
