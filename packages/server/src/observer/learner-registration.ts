/**
 * A client for etcd's Cluster API, with which an observer (a read replica) adds or removes itself as a learner. It
 * tries the voters' client URLs, and uses the first that responds with the right cluster ID.
 */
import { connect } from "node:net";
import {
  type Init,
  MemberAddRequest,
  MemberAddResponse,
  MemberListRequest,
  MemberListResponse,
  MemberRemoveRequest,
  MemberRemoveResponse,
  type MessageType,
} from "@quorate/api/messages";
import type { MemberList } from "@quorate/lifecycle/bootstrap/discovery-deps";
import type { MembersApi } from "@quorate/lifecycle/observer/learner";
import { isTls, parseUrl } from "@quorate/membership";
import { type Clock, type Timers, throwIfBroken } from "@quorate/platform";
import { RpcClient } from "@quorate/rpc";
import type { Config } from "../config/config.ts";
import { ClientTls } from "../tls/client-tls.ts";

type TlsConfigs = Pick<Config, "peerTls" | "tls">;

interface ApiDeps {
  readonly clock: Clock;
  readonly timers: Timers;
}

type Call = <Request extends object, Response extends object>(
  method: string,
  types: readonly [MessageType<Request>, MessageType<Response>],
  request: Init<Request>,
) => Promise<Response>;

const RESPONSE_TIMEOUT_MS = 10_000;

/**
 * Creates the client with which an observer (a read replica) calls etcd's Cluster API. For TLS it uses the certificate
 * and CAs of the observer's client port, or else those of its peer port. The client does not log in with a password.
 */
export function membersApiOf(list: MemberList, config: TlsConfigs, deps: ApiDeps): MembersApi {
  return {
    addLearner: (peerURLs) =>
      atVoter(list, config, deps, async (call) => {
        const added = await call("MemberAdd", [MemberAddRequest, MemberAddResponse], { peerURLs, isLearner: true });
        const members = added.members.map(
          ({ ID: id, name, isLearner, peerURLs: peerUrls, clientURLs: clientUrls }) => ({
            id,
            name,
            isLearner,
            peerUrls,
            clientUrls,
          }),
        );
        return { id: added.member!.ID, members };
      }),
    remove: (ID) =>
      atVoter(list, config, deps, async (call) => {
        await call("MemberRemove", [MemberRemoveRequest, MemberRemoveResponse], { ID });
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
      const call = callOf(client, deps.clock);
      const { header } = await call("MemberList", [MemberListRequest, MemberListResponse], {});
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
  return new RpcClient({
    connect: () => secure?.connect(to) ?? connect(to),
    authority: url.path === "" ? text.replace(/^\w+:\/\//, "") : "localhost",
    scheme: secure === null ? "http" : "https",
    clock,
    timers,
  });
}

function callOf(client: RpcClient, clock: Clock): Call {
  return (method, [requestType, responseType], request) =>
    new Promise<Uint8Array>((resolve, reject) => {
      const options = { deadlineMs: clock.monotonicMs() + RESPONSE_TIMEOUT_MS };
      client.unary(`/etcdserverpb.Cluster/${method}`, requestType.encode(request), options, (error, response) =>
        error === null ? resolve(response!) : reject(error),
      );
    }).then((bytes) => responseType.decode(bytes));
}
