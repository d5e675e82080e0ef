/**
 * The HTTP transport of the join client (lifecycle/src/join/join-client.ts). It presents no client certificate, and
 * trusts only the CA named in the join token.
 */
import { CaPool, readCertificate, verifyPeer } from "@quorate/certificates";
import { exchangeAnonymously, specOf } from "@quorate/host/peers/http-client";
import { isObserverCertificate } from "@quorate/host/pki/built-in-ca";
import type { ServerCheck } from "@quorate/host/tls/dial";
import { FEATURES, FEATURES_HEADER } from "@quorate/lifecycle/identity/compatibility";
import { JoinClient, type JoinClientDeps, type PostJoin } from "@quorate/lifecycle/join/join-client";
import type { JoinAnswer } from "@quorate/lifecycle/join/join-service";
import { fingerprintOf, type JoinToken } from "@quorate/lifecycle/join/join-token";
import { parseUrl } from "@quorate/membership";

const RESPONSE_TIMEOUT_MS = 10_000;

export function joinClientOf(
  { authority: ca, peers }: Pick<JoinToken, "authority" | "peers">,
  deps: JoinClientDeps,
): JoinClient {
  const { clock, timers } = deps;
  const post: PostJoin = async (peer, request) => {
    const url = parseUrl(`https://${peer}`);
    const check: ServerCheck = (presented) => {
      const own = presented.find(({ publicKey }) => fingerprintOf(publicKey).equals(ca));
      if (own === undefined || isObserverCertificate(presented[0]!))
        return { text: "another cluster, or a man in the middle", code: "CERT_REJECTED" };
      const authorities = new CaPool([readCertificate(own)]);
      const verdict = verifyPeer(presented, { authorities, purpose: "server", wallMs: clock.wallMs() }, url.host);
      return "refusal" in verdict ? verdict.refusal : null;
    };
    // A machine outside the cluster cannot know whether the cluster has a witness, and a refusal is final.
    // A voter on 1.3.0 asks for the features if its cluster has a witness.
    const headers = { "content-type": "application/json", [FEATURES_HEADER]: FEATURES };
    const spec = specOf("join", RESPONSE_TIMEOUT_MS, { headers, body: Buffer.from(JSON.stringify(request)) });
    const { status, body } = await exchangeAnonymously(url, spec, check, timers);
    if (status !== 200) throw new Error(`status ${status}`);
    return JSON.parse(body.toString("utf8")) as JoinAnswer;
  };
  return new JoinClient(peers, post, deps);
}
