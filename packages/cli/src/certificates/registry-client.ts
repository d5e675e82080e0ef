/**
 * Calls a voter to list or revoke credentials. A command on the voter's machine uses the peer port with the member's own
 * key, which needs no login. Any other command uses quorate.Certificates on the client port, as root.
 */

import { userInfo } from "node:os";
import { StatusCode } from "@quorate/api";
import {
  CertificateListRequest,
  CertificateListResponse,
  CertificateRevokeRequest,
  CertificateRevokeResponse,
  type Init,
} from "@quorate/api/messages";
import { type Method, methods } from "@quorate/client/cluster";
import { askOwnMember, OwnMemberUnreachable, ROUTES } from "@quorate/host/pki/own-key-requests";
import { nullOnError } from "@quorate/platform";
import { RpcError } from "@quorate/rpc";
import { CommandError } from "../command/errors.ts";
import { type ConnectionOptions, STATUS_TIMEOUTS } from "../connection/connection-options.ts";
import { type Address, addressText, adviceFor, type Credentials, Endpoint } from "../connection/endpoint-client.ts";
import { ownMethod } from "../session/own-methods.ts";

export type Listing = Omit<CertificateListResponse, "header">;
export type RevocationOutcome = Omit<CertificateRevokeResponse, "header">;

/** Both methods reject with {@link NoResponse}, or with a {@link CommandError} if the member refuses. */
export interface RegistryClient {
  list(request: CertificateListRequest): Promise<Listing>;
  revoke(request: CertificateRevokeRequest): Promise<RevocationOutcome>;
}

/** The member did not respond. If the request was sent, it may have been carried out. */
export class NoResponse extends CommandError {}

/** The timeout of a listing, for which the voter asks the other voters. */
const LIST_TIMEOUT_MS = 10_000;
/** The timeout of a revocation, for which the voter also waits for everyone's confirmation. */
const REVOKE_TIMEOUT_MS = 30_000;
export const PROBE_TIMEOUT_MS: number = 2 * STATUS_TIMEOUTS.timeoutMs;
const LIST = ownMethod("Certificates/CertificateList", CertificateListRequest, CertificateListResponse);
const REVOKE = ownMethod("Certificates/CertificateRevoke", CertificateRevokeRequest, CertificateRevokeResponse, {
  isWrite: true,
});
const ROOT_ONLY =
  "only the role root may do that: give --user or root's --client-file, or --data-dir on the machine of a voter";
const UNSUPPORTED = "etcd, and members with your own certificates, use --client-crl-file";

/** Returns a client of the member that runs on `directory`. */
export function ownMemberClient(directory: string): RegistryClient {
  const ask = <Response>(path: string, request: object, timeoutMs: number): Promise<Response> =>
    askOwnMember<Response>(directory, path, request, timeoutMs).catch((cause: Error) => {
      throw new (cause instanceof OwnMemberUnreachable ? NoResponse : CommandError)(cause.message, { cause });
    });
  return {
    list: (request) => ask(ROUTES.certificates.path, request, LIST_TIMEOUT_MS),
    revoke: (request) => ask(ROUTES.revoke.path, { ...request, user: operatorName() }, REVOKE_TIMEOUT_MS),
  };
}

/** Returns the login name of the user who runs this command, also under sudo. */
export function operatorName(): string {
  // In a container, the user ID often has no entry in the password file.
  return process.env.SUDO_USER || (nullOnError(() => userInfo())?.username ?? `user ${process.getuid?.()}`);
}

/** Returns a client of the given endpoints. Its first successful call selects the voter for all later calls. */
export function endpointsClient({ addresses, credentials }: ConnectionOptions): RegistryClient {
  let selected: Address | null = null;
  const call = async <Request extends object, Response extends object>(
    method: Method<Request, Response>,
    request: Init<Request>,
    timeoutMs: number,
  ): Promise<Response> => {
    const failures: CommandError[] = [];
    for (const address of selected === null ? await respondingFirst({ addresses, credentials }) : [selected]) {
      try {
        const response = await firstResponse([address], credentials, timeoutMs, (at) => at.call(method, request));
        selected = address;
        return response;
      } catch (error) {
        const { failure, isFinal } = failureOf(addressText(address), error as Error);
        if (isFinal) throw failure;
        failures.push(failure);
      }
    }
    throw failures.find((each) => !(each instanceof NoResponse)) ?? failures[0]!;
  };
  return {
    list: (request) => call(LIST, request, LIST_TIMEOUT_MS),
    revoke: (request) => call(REVOKE, request, REVOKE_TIMEOUT_MS),
  };
}

/**
 * Returns the endpoints that respond to a probe, so that a silent host does not cost a call's long timeout. Rejects with
 * {@link NoResponse} if none does.
 */
async function respondingFirst(options: Pick<ConnectionOptions, "addresses" | "credentials">): Promise<Address[]> {
  const errors = await Promise.all(options.addresses.map((address) => probe(address, options)));
  const responding = options.addresses.filter((_, i) => errors[i] === null || !(errors[i] instanceof NoResponse));
  if (responding.length === 0) throw errors[0];
  return responding;
}

/** Makes a call that every member serves by itself. Resolves with its failure, or with null. */
export async function probe(
  address: Address,
  { credentials }: Pick<ConnectionOptions, "credentials">,
): Promise<CommandError | null> {
  const anonymous = { ...credentials, user: undefined };
  return firstResponse([address], anonymous, PROBE_TIMEOUT_MS, (at) => at.call(methods.status, {})).then(
    () => null,
    (error: Error) => failureOf(addressText(address), error).failure,
  );
}

/** Makes a call at all addresses, and resolves with the first response. Rejects with the first address's error. */
export async function firstResponse<Response>(
  addresses: readonly Address[],
  credentials: Credentials,
  timeoutMs: number,
  call: (endpoint: Endpoint) => Promise<Response>,
): Promise<Response> {
  const endpoints = addresses.map((address) => new Endpoint(address, credentials, timeoutMs));
  return Promise.any(endpoints.map(call))
    .catch(({ errors }: AggregateError) => Promise.reject(errors[0]))
    .finally(() => endpoints.forEach((each) => void each.close()));
}

/** True if a member has rejected this command's own certificate as revoked. */
export function isRejectedAsRevoked(failure: Error): boolean {
  return statusOf(failure)?.code === StatusCode.Unauthenticated && failure.message.includes("revoked");
}

/** `isFinal` is false if the call may succeed at another endpoint. */
function failureOf(endpoint: string, cause: Error): { readonly failure: CommandError; readonly isFinal: boolean } {
  const { message } = cause;
  const refusal = (text: string, isFinal: boolean) => ({ failure: new CommandError(text, { cause }), isFinal });
  if (/user name is empty|permission denied|user name not found/.test(message)) return refusal(ROOT_ONLY, true);
  switch (statusOf(cause)?.code) {
    case StatusCode.Unimplemented:
      return refusal(`${endpoint} has no certificate registry: ${UNSUPPORTED}`, false);
    case StatusCode.FailedPrecondition:
      return message.includes("only voters") ? refusal(`${endpoint}: ${message}`, false) : refusal(message, true);
    case StatusCode.Unauthenticated:
    case StatusCode.InvalidArgument:
      return refusal(message, true);
    default: {
      const advice = adviceFor(message);
      const text = `${endpoint} did not respond: ${message}${advice === undefined ? "" : `. ${advice}`}`;
      return { failure: new NoResponse(text, { cause }), isFinal: false };
    }
  }
}

function statusOf(error: unknown): RpcError | null {
  return error instanceof RpcError ? error : error instanceof Error ? statusOf(error.cause) : null;
}
