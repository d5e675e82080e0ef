/** A TLS client for tests that presents a given certificate, valid or not. */
import { connect } from "node:tls";
import type { BuiltCertificate } from "@quorate/certificates/testing";

/**
 * Sends an HTTP request with the certificate chain `shown`. Resolves with the start of the response, or with null if
 * the server closes the connection.
 */
export function requestWithCertificate(port: number, shown: readonly BuiltCertificate[]): Promise<string | null> {
  return new Promise((resolve) => {
    const [cert, key] = [shown.map((each) => each.pem).join(""), shown[0]!.keyPem];
    // At its default security level, OpenSSL would not present some of the test certificates.
    const socket = connect({
      host: "127.0.0.1",
      port,
      cert,
      key,
      rejectUnauthorized: false,
      ciphers: "DEFAULT@SECLEVEL=0",
    });
    socket.write("GET /version HTTP/1.1\r\nHost: a.test\r\n\r\n");
    socket.on("error", () => {});
    socket.once("data", (said) => {
      resolve(said.toString());
      socket.destroy();
    });
    socket.once("close", () => resolve(null));
  });
}
