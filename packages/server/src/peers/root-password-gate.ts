/**
 * Keeps a peer port without mTLS from being a way around authentication. While that is on, a caller without a verified
 * certificate needs root's password on the routes of `ROOT_PASSWORD_RULES`. Observers and members that repair their
 * database send the value of their ETCD_ROOT_PASSWORD.
 *
 * Like a watch, a response ends with its credential: when authentication is enabled, or root gets another password. It
 * is cut while that entry is applied, so it carries nothing that was written later.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { type HttpResponse, text } from "@quorate/host/http/responses";
import { ROOT_PASSWORD_HEADER, ROOT_PASSWORD_RULES, type RouteName } from "@quorate/host/peers/routes";
import { headerOf } from "@quorate/lifecycle/identity/compatibility";
import type { MemberView } from "@quorate/member";
import { NO_BYTES } from "@quorate/platform";
import type { PeerCall } from "./router.ts";

const ROOT = "root";
// None of these has the status 403, which would tell a member that it was removed.
const PASSWORD_MISSING: HttpResponse = text(
  401,
  "authentication is on, so this needs a credential: set ETCD_ROOT_PASSWORD or ETCD_ROOT_PASSWORD_FILE to root's password and restart, or use peer certificates\n",
);
const PASSWORD_WRONG: HttpResponse = text(
  401,
  "ETCD_ROOT_PASSWORD is not root's current password: correct it and restart\n",
);
const NOT_CHECKED: HttpResponse = text(503, "root's password cannot be checked now\n");

type GatedMember = Pick<MemberView, "id" | "options" | "permissionRecheck" | "state">;

export class RootPasswordGate {
  readonly #member: GatedMember;
  readonly #isTrusted: (request: IncomingMessage) => boolean;

  /** `isTrusted` is true for a caller that needs no password, such as one whose certificate was verified. */
  constructor(member: GatedMember, isTrusted: (request: IncomingMessage) => boolean) {
    this.#member = member;
    this.#isTrusted = isTrusted;
  }

  /** True if authentication is on, and the caller's connection proves nothing. */
  isStranger(request: IncomingMessage): boolean {
    return this.#member.state.auth.isEnabled && !this.#isTrusted(request);
  }

  /** Calls `serve`, now or once the password is verified, or else responds with the reason. */
  admit(name: RouteName, { request, response, respond }: PeerCall, serve: () => void): void {
    if (!this.#isGuarded(name) || this.#isTrusted(request)) return serve();

    const hash = this.#requiredHash();
    const serveUntilRevoked = (): void => {
      if (!this.#isStillAdmitted(hash)) return respond(NOT_CHECKED);
      this.#cutOnRevocation(response, hash);
      serve();
    };
    if (hash === null) return serveUntilRevoked();

    const password = Buffer.from(headerOf(request.headers, ROOT_PASSWORD_HEADER), "base64").toString();
    if (password === "") return respond(PASSWORD_MISSING);

    const call = {
      connection: request.socket,
      get isOpen(): boolean {
        return !response.destroyed;
      },
    };
    this.#member.options.passwords.verify({ user: ROOT, hash, password, call }, (outcome) => {
      if (outcome === "right" && call.isOpen) serveUntilRevoked();
      else respond(outcome === "wrong" ? PASSWORD_WRONG : NOT_CHECKED);
    });
  }

  #isGuarded(name: RouteName): boolean {
    const rule = ROOT_PASSWORD_RULES[name];
    if (rule !== "if sole member") return rule === "always";

    const { id, state } = this.#member;
    if (!state.auth.isEnabled) return false;
    const members = state.membership.members();
    return members.length === 1 && members[0]!.id === id;
  }

  /** Returns the hash of root's password, or null while authentication is off. An empty hash matches no password. */
  #requiredHash(): Uint8Array | null {
    const { auth } = this.#member.state;
    return auth.isEnabled ? (auth.passwordHashOf(ROOT) ?? NO_BYTES) : null;
  }

  /** True if a caller that has matched `hash` would still be admitted. */
  #isStillAdmitted(hash: Uint8Array | null): boolean {
    const required = this.#requiredHash();
    return required === null || (hash !== null && Buffer.compare(hash, required) === 0);
  }

  #cutOnRevocation(response: ServerResponse, hash: Uint8Array | null): void {
    const { permissionRecheck } = this.#member;
    const stream = {
      hold: (): void => {
        if (!this.#isStillAdmitted(hash)) response.destroy();
      },
      recheck: (): boolean => true,
    };
    permissionRecheck.add(stream);
    response.once("close", () => permissionRecheck.remove(stream));
  }
}
