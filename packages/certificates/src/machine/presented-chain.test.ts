import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { describe, test } from "node:test";
import { createSecureContext, TLSSocket } from "node:tls";
import { CaPool } from "../ca-pool.ts";
import { readCertificate } from "../certificate.ts";
import { element, Tag } from "../der.ts";
import { certificatesIn } from "../pem.ts";
import {
  type BuiltCertificate,
  basicConstraints,
  buildCertificate,
  extension,
} from "../testing/certificate-builder.ts";
import { verifyPeer } from "../verify-peer.ts";
import { clientContext, connectVerified } from "./dial.ts";
import { contextCas, leakedCertificateBytes, peerCertificateOf, verifyPresented } from "./presented-chain.ts";

const ca = (name: string, by?: BuiltCertificate, key?: BuiltCertificate["key"]): BuiltCertificate =>
  buildCertificate({ name, extensions: [basicConstraints(true)], ...(by && { by }), ...(key && { key }) });
const leaf = (by: BuiltCertificate): BuiltCertificate => buildCertificate({ name: "leaf", by });
const pemOf = (chain: readonly BuiltCertificate[]): string => chain.map((each) => each.pem).join("");

const root = ca("root");
const upper = ca("upper", root);
const lower = ca("lower", upper);
const stranger = ca("stranger");

/** Opens a connection on which `sender` presents the chain, and returns whether the other side accepts it. */
async function accepts(sender: "client" | "server", chain: readonly BuiltCertificate[], trusted = [root]) {
  const authorities = new CaPool(certificatesIn(pemOf(trusted)).map(readCertificate));
  const own = (shown: readonly BuiltCertificate[]) => ({ cert: pemOf(shown), key: shown[0]!.keyPem });
  const verify = (presented: Parameters<typeof verifyPeer>[0]) => {
    const verdict = verifyPeer(presented, { authorities, purpose: sender, wallMs: Date.UTC(2030, 0) }, null);
    return "refusal" in verdict ? verdict.refusal : null;
  };
  const secureContext = createSecureContext(
    sender === "server" ? { ...own(chain), ca: [] } : { ...own([stranger]), ca: contextCas(pemOf(trusted)) },
  );
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const server = createServer((socket) => {
    const secure = new TLSSocket(socket, { isServer: true, secureContext, requestCert: true });
    secure.on("error", () => {}).resume();
    secure.once("secure", () => {
      if (sender === "server") return;
      const refusal = verifyPresented(secure, verify, (each) => each !== null);
      assert.equal(peerCertificateOf(secure)?.subject, "CN=leaf");
      resolve(refusal === null);
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const socket = connect((server.address() as AddressInfo).port, "127.0.0.1");
  const context = clientContext(sender === "client" ? own(chain) : { ca: pemOf(trusted) });
  const secure = connectVerified({ socket, context, host: "127.0.0.1" }, sender === "server" ? verify : () => null);
  secure.on("error", () => resolve(false));
  if (sender === "server") secure.on("secureConnect", () => resolve(!secure.destroyed));
  return promise.finally(() => {
    secure.destroy();
    server.close();
  });
}

for (const sender of ["client", "server"] as const) {
  describe(`the chain of a ${sender}`, () => {
    test("is not read by the method that leaks, if it is in order", async (t) => {
      const leaking = t.mock.method(TLSSocket.prototype, "getPeerX509Certificate");
      for (const chain of [[leaf(root)], [leaf(root), root], [leaf(lower), lower, upper]]) {
        assert.equal(await accepts(sender, chain), true);
      }
      assert.equal(leaking.mock.callCount(), 0);
    });

    test("is accepted with a second issuer or out of order, and leaks at most once", async (t) => {
      let nowMs = 0;
      t.mock.method(performance, "now", () => nowMs);
      const crossSigned = [leaf(upper), ca("upper", stranger, upper.key), upper];
      for (const chain of [crossSigned, [leaf(lower), upper, lower]]) {
        const before = leakedCertificateBytes();
        for (let i = 0; i < 3; i++) assert.equal(await accepts(sender, chain), true);
        assert.ok(leakedCertificateBytes() - before <= 2 * 5000);
        nowMs += 86_400_000;
        assert.equal(await accepts(sender, chain), true);
        assert.ok(leakedCertificateBytes() - before <= 2 * 5000, "also much later");
      }
    });

    test("leaks only after a backoff while it is refused, and is accepted when it is corrected", async (t) => {
      let nowMs = 0;
      t.mock.method(performance, "now", () => nowMs);
      const [own, byStranger] = [leaf(upper), ca("upper", stranger, upper.key)];
      const before = leakedCertificateBytes();
      for (let i = 0; i < 3; i++) assert.equal(await accepts(sender, [own, byStranger]), false);
      assert.ok(leakedCertificateBytes() - before <= 5000);
      assert.equal(await accepts(sender, [own, upper]), true);
      // The linked certificates do not show this correction.
      nowMs = 1000;
      assert.equal(await accepts(sender, [own, byStranger, upper]), true);
    });

    test("is refused without its intermediate, although it was accepted with it", async () => {
      const own = leaf(upper);
      assert.equal(await accepts(sender, [own, upper]), true);
      assert.equal(await accepts(sender, [own]), false);
    });

    test("is refused if its certificate only quotes a trusted one as PEM text", async () => {
      const quote = extension("1.2.3.4", element(Tag.Utf8String, Buffer.from(`\n${leaf(root).pem}`)));
      const chain = [buildCertificate({ name: "leaf", by: stranger, extensions: [quote] }), stranger];
      // The second connection is verified against the remembered list too.
      for (let i = 0; i < 2; i++) assert.equal(await accepts(sender, chain), false);
    });

    test("is verified against CAs that have signed each other, which would make Node hang", async () => {
      const cycle = [ca("root", stranger, root.key), ca("stranger", root, stranger.key)];
      for (const roots of [[root, stranger], [root], [stranger]])
        assert.equal(await accepts(sender, [leaf(root)], [...cycle, ...roots]), true);
    });
  });
}

test("a TLS context gets all CAs but those on a cycle", () => {
  const cycle = [ca("root", stranger, root.key), ca("stranger", root, stranger.key)];
  const others = [root, stranger, upper, lower];
  assert.equal(contextCas(pemOf(others)), pemOf(others));
  const kept = certificatesIn(contextCas(pemOf([...cycle, ...others])));
  assert.equal(kept.join(""), pemOf(others));
  const upToStranger = certificatesIn(contextCas(pemOf([...cycle, stranger])));
  assert.equal(upToStranger.join(""), pemOf([cycle[0]!, stranger]));
});
