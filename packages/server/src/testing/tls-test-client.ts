/** A TLS client for tests that presents a given certificate, valid or not. */
import { connect, createSecureContext, type SecureContext } from "node:tls";
import type { BuiltCertificate } from "@quorate/certificates/testing";

/** OpenSSL takes as long to parse a chain and its key as to do the handshake. */
const contexts = new WeakMap<readonly BuiltCertificate[], SecureContext>();

/** Returns a context that presents the chain. At its default security level, OpenSSL would not present some. */
export function contextOf(chain: readonly BuiltCertificate[]): SecureContext {
  if (!contexts.has(chain)) {
    const cert = chain.map((each) => each.pem).join("");
    contexts.set(chain, createSecureContext({ cert, key: chain[0]!.keyPem, ciphers: "DEFAULT@SECLEVEL=0" }));
  }
  return contexts.get(chain)!;
}

/**
 * Sends an HTTP request with the certificate chain `shown`. Resolves with the start of the response, or with null if
 * the server closes the connection.
 */
export function requestWithCertificate(port: number, shown: readonly BuiltCertificate[]): Promise<string | null> {
  return new Promise((resolve) => {
    const socket = connect({ host: "127.0.0.1", port, secureContext: contextOf(shown), rejectUnauthorized: false });
    socket.write("GET /version HTTP/1.1\r\nHost: a.test\r\n\r\n");
    socket.on("error", () => {});
    socket.once("data", (said) => {
      resolve(said.toString());
      socket.destroy();
    });
    socket.once("close", () => resolve(null));
  });
}
