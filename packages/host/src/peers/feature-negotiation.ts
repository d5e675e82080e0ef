/**
 * Decides whether this process's peer requests declare support for a witness, which witness-gate.ts demands. They do so
 * only once a witness exists, so the members of any other cluster exchange the same headers as etcd's.
 *
 *   undeclared ── this member requires the support, or a peer's response says that the peer does ──▶ declared
 *
 * The declaration lasts until the process exits, because the members stop requiring it at different times.
 */
import type { ClientRequest, IncomingMessage } from "node:http";
import { FEATURES_HEADER, supportsWitness } from "@quorate/lifecycle/identity/compatibility";
import { needsWitnessSupport, routeNameOf } from "./routes.ts";

/** The reason to give for a request for which {@link lackedFeatures} is true. */
export const LACKED_FEATURES = "the peer asks for a declaration of witness support; retrying with it";

export class FeatureNegotiation {
  /** Returns true while this member rejects peers without witness support. Default: never, as before a member exists. */
  readonly isRequiredLocally: () => boolean;
  #isDeclared: boolean;

  /** `isDeclared` carries over what the process has learned from its peers before it had a member. */
  constructor(isRequiredLocally: () => boolean = () => false, isDeclared = false) {
    this.isRequiredLocally = isRequiredLocally;
    this.#isDeclared = isDeclared;
  }

  /** Returns true if a request that starts now carries the features header. */
  declaresSupport(): boolean {
    this.#isDeclared ||= this.isRequiredLocally();
    return this.#isDeclared;
  }

  /** Call with the response to each request that did not carry the header. */
  readonly received = ({ headers }: IncomingMessage): void => {
    this.#isDeclared ||= supportsWitness(headers);
  };
}

/** True if the peer has rejected the request for not declaring witness support. A retry declares the support. */
export function lackedFeatures(request: ClientRequest, { headers, statusCode }: IncomingMessage): boolean {
  if (!supportsWitness(headers) || request.hasHeader(FEATURES_HEADER)) return false;
  const name = routeNameOf(request.method, request.path);
  return name !== null && needsWitnessSupport(name) && (statusCode === 412 || name === "version");
}
