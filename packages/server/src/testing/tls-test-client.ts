/** A client that shows a given certificate, valid or not. */
import { connect } from "node:tls";
import type { BuiltCertificate } from "@quorate/certificates/testing";

/** The beginning of the server's answer to an HTTP request; null: it ended the connection. */
export function requestWithCertificate(port: number, shown: readonly BuiltCertificate[]): Promise<string | null> {
  return new Promise((resolve) => {
    const [cert, key] = [shown.map((each) => each.pem).join(""), shown[0]!.keyPem];
    // At its default security level OpenSSL refuses to show some of them.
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
