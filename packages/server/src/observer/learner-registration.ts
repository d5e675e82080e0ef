/**
 * A client for etcd's Cluster API, with which an observer adds or removes itself as a learner. It tries the voters'
 * client URLs, and uses the first that responds with the right cluster ID.
 */
import {
  MemberAddRequest,
  MemberAddResponse,
  MemberListRequest,
  MemberListResponse,
  MemberRemoveRequest,
  MemberRemoveResponse,
} from "@quorate/api/messages";
import type { Config } from "@quorate/host/config/config";
import { ClientTls } from "@quorate/host/tls/client-tls";
import type { MemberList } from "@quorate/lifecycle/bootstrap/discovery-deps";
import type { MembersApi } from "@quorate/lifecycle/observer/learner";
import type { Platform } from "@quorate/member";
import { isTls, parseUrl } from "@quorate/membership";
import { throwIfBroken } from "@quorate/platform";
import type { RpcClient } from "@quorate/rpc";
import { type Call, callOf, etcdClientOf } from "../bootstrap/etcd-connection.ts";

type TlsConfigs = Pick<Config, "peerTls" | "tls">;

type ApiDeps = Pick<Platform, "clock" | "timers">;

const RESPONSE_TIMEOUT_MS = 10_000;

/**
 * Creates the client with which an observer calls etcd's Cluster API. For TLS it uses the certificate and CAs of the
 * observer's client port, or else those of its peer port. The client does not log in with a password.
 */
export function membersApiOf(list: MemberList, config: TlsConfigs, deps: ApiDeps): MembersApi {
  return {
    addLearner: (peerURLs) =>
      atVoter(list, config, deps, async (call) => {
        const added = await call("Cluster/MemberAdd", [MemberAddRequest, MemberAddResponse], {
          peerURLs,
          isLearner: true,
        });
        const members = added.members.map(({ ID: id, name, isLearner, peerURLs, clientURLs }) => {
          return { id, name, isLearner, peerUrls: peerURLs, clientUrls: clientURLs };
        });
        return { id: added.member!.ID, members };
      }),
    remove: (ID) =>
      atVoter(list, config, deps, async (call) => {
        await call("Cluster/MemberRemove", [MemberRemoveRequest, MemberRemoveResponse], { ID });
      }),
  };
}

async function atVoter<T>(
  { clusterId, members }: MemberList,
  config: TlsConfigs,
  deps: ApiDeps,
  work: (call: Call) => Promise<T>,
): Promise<T> {
  let problem = new Error("no member has published its client URLs yet");
  for (const url of members.flatMap(({ isLearner, clientUrls }) => (isLearner ? [] : clientUrls))) {
    let client: RpcClient | null = null;
    let isReached = false;
    try {
      client = clientAt(url, config, deps);
      const call = callOf(client, () => ({ deadlineMs: deps.clock.monotonicMs() + RESPONSE_TIMEOUT_MS }));
      const { header } = await call("Cluster/MemberList", [MemberListRequest, MemberListResponse], {});
      // If members advertise localhost, that URL may lead to an unrelated cluster on this machine.
      if (header?.clusterId !== clusterId) throw new Error("another cluster answers there");
      isReached = true;
      return await work(call);
    } catch (error) {
      throwIfBroken(error);
      if (isReached) throw error;
      problem = new Error(`${url}: ${(error as Error).message}`, { cause: error });
    } finally {
      client?.close();
    }
  }
  throw problem;
}

function clientAt(text: string, { tls, peerTls }: TlsConfigs, { clock, timers }: ApiDeps): RpcClient {
  const url = parseUrl(text);
  const to = url.path === "" ? { host: url.host, port: url.port } : { path: url.path };
  const { dialKeyPair, trustedCaFile: caFile } = tls.trustedCaFile === null ? peerTls : tls;
  const files = { certFile: dialKeyPair?.certFile ?? null, keyFile: dialKeyPair?.keyFile ?? null, caFile };
  const secure = isTls(url) ? new ClientTls({ ...files, checksServer: true, wallMs: () => clock.wallMs() }) : null;
  return etcdClientOf(to, secure, { clock, timers });
}
