/** `quorate ctl member` */
import {
  type Init,
  type Member,
  MemberAddResponse,
  MemberListResponse,
  type MessageType,
  type ResponseHeader,
} from "@quorate/api/messages";
import { type CallLimits, type Method, methods } from "@quorate/client/cluster";
import { printable } from "@quorate/platform/terminal-text";
import { CommandError, UsageError } from "../../command/errors.ts";
import { flag } from "../../command/flags.ts";
import { messageJson, parseUint64, quoted, valueJson } from "../../command/go-formatting.ts";
import type { Result } from "../../command/result-printer.ts";
import type { Session } from "../../session/session.ts";
import type { CtlGroup } from "../../session/session-command.ts";
import { isLinearizable } from "./staleness-flags.ts";

export const member: CtlGroup = {
  name: "member",
  summary: "Membership related commands. Use `quorate ctl member --help` to see subcommands",
  description: "Membership related commands",
  commands: [
    {
      name: "add",
      operands: "<memberName> [options]",
      summary: "Adds a member into the cluster",
      flags: [
        flag("peer-urls", "string", "comma separated peer URLs for the new member."),
        flag("learner", "bool", "indicates if the new member is raft learner"),
      ],
      async run(session, operands) {
        const [name] = operands;
        if (name === undefined) throw new UsageError("member name not provided");
        if (operands.length > 1) {
          const urls = operands.filter((each) => each.toLowerCase().startsWith("http"));
          throw new UsageError(`too many arguments${urls.map((url) => `, did you mean --peer-urls=${url}`).join("")}`);
        }
        const urls = urlsOf(session.values.text("peer-urls"));
        const request = { peerURLs: urls, isLearner: session.values.isTrue("learner") };
        const response = await session.call(methods.memberAdd, request, { mayLackLeader: true });
        const added = response.member!;
        const { header } = response;
        session.print({
          ...membersResult(MemberAddResponse, response),
          simple: () => [
            `Member ${wide(added.ID)} added${added.isLearner ? " as learner " : " "}to cluster ${wide(header!.clusterId)}\n`,
          ],
        });
        if (session.printer.format !== "simple") return;
        const cluster = response.members.flatMap((each) =>
          each.peerURLs.map((url) => `${each.ID === added.ID ? name : each.name}=${url}`),
        );
        const lines = [
          "",
          `ETCD_NAME=${quoted(name)}`,
          `ETCD_INITIAL_CLUSTER=${quoted(cluster.join(","))}`,
          `ETCD_INITIAL_ADVERTISE_PEER_URLS=${quoted(urls.join(","))}`,
          'ETCD_INITIAL_CLUSTER_STATE="existing"',
        ];
        session.printLine(lines.join("\n"));
      },
    },
    {
      name: "remove",
      operands: "<memberID>",
      summary: "Removes a member from the cluster",
      async run(session, operands) {
        await change(session, methods.memberRemove, { ID: idOf(operands) }, "removed from", { mayLackLeader: true });
      },
    },
    {
      name: "update",
      operands: "<memberID> [options]",
      summary: "Updates a member in the cluster",
      flags: [flag("peer-urls", "string", "comma separated peer URLs for the updated member.")],
      async run(session, operands) {
        const ID = idOf(operands);
        const peerURLs = urlsOf(session.values.text("peer-urls"));
        await change(session, methods.memberUpdate, { ID, peerURLs }, "updated in");
      },
    },
    {
      name: "promote",
      operands: "<memberID>",
      summary: "Promotes a non-voting member in the cluster",
      description: "Promotes a non-voting learner member to a voting one in the cluster.\n",
      async run(session, operands) {
        await change(session, methods.memberPromote, { ID: idOf(operands) }, "promoted in");
      },
    },
    {
      name: "list",
      summary: "Lists all members in the cluster",
      description: `When --write-out is set to simple, this command prints out comma-separated member lists for each endpoint.
The items in the lists are ID, Status, Name, Peer Addrs, Client Addrs, Is Learner.
`,
      flags: [flag("consistency", "string", "Linearizable(l) or Serializable(s)", "l")],
      async run(session) {
        const linearizable = isLinearizable(session.values);
        const response = await session.call(methods.memberList, { linearizable }, { isSerializable: !linearizable });
        const rows = response.members.map(rowOf).map((row) => (session.io.isOutShown ? row.map(printable) : row));
        session.print({
          ...membersResult(MemberListResponse, response),
          simple: () => rows.map((row) => `${row.join(", ")}\n`),
          table: () => [["ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"], rows],
          fields: (printer) =>
            printer.headerFields(response.header) +
            response.members
              .map((each) => {
                const peers = each.peerURLs.map((url) => `"PeerURL" : ${quoted(url)}\n`).join("");
                const clients = each.clientURLs.map((url) => `"ClientURL" : ${quoted(url)}\n`).join("");
                const name = `"ID" : ${printer.id(each.ID)}\n"Name" : ${quoted(each.name)}\n`;
                return `${name}${peers}${clients}"IsLearner" : ${each.isLearner}\n\n`;
              })
              .join(""),
        });
      },
    },
  ],
};

interface MembersResponse {
  readonly header: ResponseHeader | undefined;
  readonly members: readonly Member[];
}

/**
 * Sends a membership change and prints a confirmation such as "Member 1 removed from cluster 2". Rejects with
 * StoreError.
 */
async function change<Request extends { readonly ID: bigint }, Response extends MembersResponse>(
  session: Session,
  method: Method<Request, Response>,
  request: Request,
  done: string,
  limits?: CallLimits,
): Promise<void> {
  const response = await session.call(method, request as Init<Request>, limits);
  session.print({
    ...membersResult(method.response, response),
    simple: () => [`Member ${wide(request.ID)} ${done} cluster ${wide(response.header!.clusterId)}\n`],
  });
}

/** Returns the JSON and protobuf formats, which are the same for all member commands. */
function membersResult<T extends MembersResponse>(type: MessageType<T>, response: T): Omit<Result, "simple"> {
  return {
    json: ({ isHex }) => (isHex ? hexJson(response) : messageJson(type, response)),
    protobuf: () => type.encode(response as never),
  };
}

function hexJson({ header, members, ...rest }: MembersResponse & { readonly member?: Member | undefined }): string {
  const { clusterId = 0n, memberId = 0n, revision = 0, raftTerm = 0 } = header ?? {};
  return valueJson({
    header: {
      cluster_id: clusterId.toString(16),
      member_id: memberId.toString(16),
      revision: revision || undefined,
      raft_term: raftTerm || undefined,
    },
    member: rest.member === undefined ? undefined : hexMember(rest.member),
    members: members.map(hexMember),
  });
}

function hexMember({ ID, name, peerURLs, clientURLs, isLearner }: Member): object {
  return {
    ID: ID.toString(16),
    name: name || undefined,
    peerURLs: peerURLs.length === 0 ? undefined : peerURLs,
    clientURLs: clientURLs.length === 0 ? undefined : clientURLs,
    isLearner: isLearner || undefined,
  };
}

function rowOf({ ID, name, peerURLs, clientURLs, isLearner }: Member): string[] {
  const state = name === "" ? "unstarted" : "started";
  return [ID.toString(16), state, name, peerURLs.join(","), clientURLs.join(","), String(isLearner)];
}

function idOf(operands: readonly string[]): bigint {
  if (operands.length !== 1) throw new UsageError("member ID is not provided");
  const hint = "`quorate ctl member list` shows the members, each with its ID first";
  return parseUint64(
    operands[0]!,
    16,
    (problem) => new UsageError(`bad member ID arg (${problem}), expecting ID in Hex`, { hint }),
  );
}

function urlsOf(text: string): string[] {
  if (text === "") throw new UsageError("member peer urls not provided");
  const urls = text.split(",");
  for (const url of urls) checkUrl(url.trim());
  return urls;
}

/** Throws CommandError if `text` is not a valid peer URL. */
function checkUrl(text: string): void {
  const [, scheme = "", host = "", path = ""] = /^([a-z][a-z0-9+.-]*):\/\/([^/?#]*)([^?#]*)/i.exec(text) ?? [];
  const isLocal = /^unixs?$/i.test(scheme);
  if (!isLocal && !/^https?$/i.test(scheme)) {
    throw new CommandError(`URL scheme must be http, https, unix, or unixs: ${text}`);
  }
  if (isLocal) return;
  if (!/^(\[[^[\]]*\]|[^:[\]]*):\d*$/.test(host)) {
    throw new CommandError(`URL address does not have the form "host:port": ${text}`);
  }
  if (path !== "") throw new CommandError(`URL must not contain a path: ${text}`);
}

/** Formats an ID in hexadecimal, padded with spaces to 16 characters. */
function wide(id: bigint): string {
  return id.toString(16).padStart(16);
}
