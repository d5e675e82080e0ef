/**
 * Tells an HTTP client why a TLS port rejects it: responds to its first request, and closes the connection. A browser
 * gets a page that says how to open the console.
 *
 * TLS alerts are unreliable for this. With TLS 1.3, a client finishes its handshake and sends its request before the
 * server sees its certificate. Closing a connection with an unread request resets it, and many clients then report the
 * reset instead of the alert. Node also sends an alert only if there is no certificate at all.
 *
 * A gRPC client that the certificate registry rejects gets the reason as a status. After a mere disconnect it would
 * reconnect until its deadline, and report a timeout.
 *
 * The member is not reachable through such a connection: a separate server, without any service, handles it.
 */

import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import { CERTIFICATE_REFUSED, METHODS_BY_PATH, StatusCode } from "@quorate/api";
import type { Config } from "@quorate/host/config/config";
import { NO_CERTIFICATE, type Rejection } from "@quorate/host/tls/certificate-verification";
import type { Platform } from "@quorate/member";
import { type HttpExchange, type HttpHandler, type Method, RpcServer } from "@quorate/rpc";

/** The settings that determine how a browser can reach the console. */
export interface ConsoleAccess extends Pick<Config, "servesConsole"> {
  /** Null if the operator provides the certificates. */
  readonly builtInCa: object | null;
  readonly tls: Pick<Config["tls"], "requireClientCertificate">;
}

/** The time that a rejected client gets to send its request and read the response. */
const REJECTION_TIMEOUT_MS = 5000;
const NOTHING_RECEIVED = Buffer.alloc(0);
const CERTIFICATE_REQUIRED = "this server asks for a client certificate; with curl: --cert FILE --key FILE\n";
const TEXT = { "content-type": "text/plain; charset=utf-8", "x-content-type-options": "nosniff" } as const;
const PAGE = {
  "content-type": "text/html; charset=utf-8",
  "x-content-type-options": "nosniff",
  "content-security-policy": "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'",
  "cache-control": "no-store",
} as const;

export class RejectedClients {
  readonly #access: ConsoleAccess;
  readonly #deps: Pick<Platform, "clock" | "timers">;

  constructor(access: ConsoleAccess, deps: Pick<Platform, "clock" | "timers">) {
    this.#access = access;
    this.#deps = deps;
  }

  /** Takes over a connection whose client certificate was rejected, and responds with `error`. HTTP clients get status 403. */
  rejectCertificate(secure: TLSSocket, error: string, { isByRegistry, isTransient }: Partial<Rejection> = {}): void {
    const isMissing = error === NO_CERTIFICATE;
    // Clients fail over after Unavailable, and give up after Unauthenticated.
    const code = isTransient === true ? StatusCode.Unavailable : StatusCode.Unauthenticated;
    const status = isByRegistry === true ? { code, message: `${CERTIFICATE_REFUSED}${error}` } : null;
    this.#respondOnce(secure, NOTHING_RECEIVED, status, (exchange) => {
      const title = isMissing ? "This server requires a client certificate" : `Certificate refused: ${error}`;
      if (isBrowser(exchange)) exchange.respond(403, PAGE, pageOf(title, this.#adviceHtml()));
      else exchange.respond(403, TEXT, isMissing ? CERTIFICATE_REQUIRED : `${CERTIFICATE_REFUSED}${error}\n`);
    });
  }

  /**
   * Takes over a plaintext HTTP/1.1 connection, of which `received` was already read. Only a browser gets a response,
   * with status 400. A program could mistake any response for a sign that the port serves plaintext.
   */
  rejectPlaintext(socket: Socket, received: Buffer): void {
    this.#respondOnce(socket, received, null, (exchange) => {
      if (isBrowser(exchange)) exchange.respond(400, PAGE, pageOf("This server requires TLS", this.#adviceHtml()));
      else socket.destroy();
    });
  }

  /** `status` is the response to every gRPC call. If it is null, the connection serves no gRPC. */
  #respondOnce(
    socket: Socket & Partial<Pick<TLSSocket, "alpnProtocol">>,
    received: Buffer,
    status: { readonly code: StatusCode; readonly message: string } | null,
    respond: HttpHandler,
  ): void {
    const { clock, timers } = this.#deps;
    const handler: HttpHandler = (exchange) => {
      server.drain(REJECTION_TIMEOUT_MS, () => {});
      respond(exchange);
    };
    // A streaming method is opened before its first message, so it can reject calls of every kind.
    const refusal: Method = {
      kind: "stream",
      open: (call) => {
        call.fail(status!.code, status!.message);
        return { message: () => {}, halfClosed: () => {} };
      },
    };
    const methods = new Map(status === null ? [] : [...METHODS_BY_PATH.keys()].map((path) => [path, refusal]));
    const server = new RpcServer({ methods, clock, timers, plainHandler: handler });
    const timer = timers.after(REJECTION_TIMEOUT_MS, () => socket.destroy());
    socket.once("close", () => timer.cancel());
    const isTls = "encrypted" in socket;
    if (socket.alpnProtocol === "h2")
      server.accept(socket, received, { isTls, traffic: status === null ? "http" : "grpc+http" });
    else server.acceptHttp1(socket, received, { isTls, headMs: REJECTION_TIMEOUT_MS, handler });
  }

  #adviceHtml(): string {
    const { servesConsole, builtInCa, tls } = this.#access;
    if (!tls.requireClientCertificate)
      return "<p>Replace <code>http://</code> with <code>https://</code> in the address.</p>";
    if (!servesConsole)
      return "<p>It serves only clients with a valid certificate, and its web console is disabled.</p>";
    return builtInCa === null ? WITH_OWN_CERTIFICATES : WITH_CLIENT_FILE;
  }
}

const WITH_CLIENT_FILE = `<p>To open the web console, run this command on your own machine, and follow the link that it prints:</p>
<pre>quorate console --client-file NAME.pem</pre>
<p>If you have no client file, an operator creates one on a member's machine:</p>
<pre>quorate cluster client NAME</pre>`;
const WITH_OWN_CERTIFICATES = `<p>To open the web console, run this command on your own machine, and follow the link that it prints:</p>
<pre>quorate console --endpoints https://HOST:PORT --cacert CA-FILE --cert CERT-FILE --key KEY-FILE</pre>`;

function isBrowser({ request }: HttpExchange): boolean {
  return request.header("accept")?.includes("text/html") === true;
}

/** `title` is text, which may quote a client's certificate. */
function pageOf(title: string, bodyHtml: string): string {
  const titleHtml = title.replace(/[&<>]/g, (character) => `&#${character.charCodeAt(0)};`);
  return `<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>${titleHtml}</title>
<style>body{font:1rem/1.5 system-ui,sans-serif;max-width:44rem;margin:4rem auto;padding:0 1rem}pre{padding:.75rem 1rem;background:#8882;white-space:pre-wrap}</style>
<h1>${titleHtml}</h1>
${bodyHtml}
</html>
`;
}
