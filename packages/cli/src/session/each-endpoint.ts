/** For commands that call each endpoint separately. */
import { UnavailableError } from "@quorate/client";
import { type Cluster, InvalidEndpoint, methods } from "@quorate/client/cluster";
import { CommandError } from "../command/errors.ts";
import { type Flag, flag } from "../command/flags.ts";
import type { Session } from "./session.ts";
import { explained } from "./session-command.ts";

export const CLUSTER_FLAG: Flag = flag("cluster", "bool", "use all endpoints from the cluster member list");

/** A failure whose reasons the command has already printed, so its message is empty. */
export class AlreadyReportedError extends CommandError {
  constructor(failures: readonly Error[] = []) {
    super("", { cause: new AggregateError(failures) });
  }
}

/**
 * Returns the endpoints as given in --endpoints or, if {@link CLUSTER_FLAG} is set, the client URLs that the members
 * advertise.
 */
export async function endpointsOf(session: Session, hasClusterFlag = true): Promise<readonly string[]> {
  await session.connect();
  if (!hasClusterFlag || !session.values.isTrue("cluster")) {
    return session.values
      .text("endpoints")
      .split(",")
      .map((endpoint) => endpoint.trim());
  }
  const { members } = await session
    .call(methods.memberList, { linearizable: true })
    .catch(explained((text) => `failed to fetch endpoints from etcd cluster member list: ${text}`));
  return members.flatMap(({ clientURLs }) => clientURLs);
}

/** Runs `call` on a dedicated connection to one endpoint. Rejects with UnavailableError if the address is invalid. */
export async function withEndpoint<Response>(
  session: Session,
  endpoint: string,
  call: (member: Cluster) => Promise<Response>,
): Promise<Response> {
  const member = await session.connectTo(endpoint).catch((error: unknown) => {
    const { cause } = error as Error;
    throw cause instanceof InvalidEndpoint
      ? new UnavailableError(cause.message, { code: "UNAVAILABLE", endpoint, cause })
      : error;
  });
  return call(member).finally(() => member.close());
}
