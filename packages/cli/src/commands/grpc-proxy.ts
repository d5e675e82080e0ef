/** `quorate grpc-proxy`, which users of etcd may try. */
import { COMPLETION_REQUEST } from "../command/command.ts";
import { writeErr } from "../command/output.ts";

const NO_GRPC_PROXY = `quorate: there is no gRPC proxy. Use one of these:
  an observer         serves reads and watches from its own copy, and forwards writes (docs/guides/read-replicas.md)
  etcd's own proxy    "etcd grpc-proxy start" of an etcd release works in front of Quorate
  the gateway         "quorate gateway start" forwards TCP connections, if clients only need one address
`;

/** Says what to use instead, and returns the exit code. */
export function refuseGrpcProxy(args: readonly string[]): number {
  if (args[0] === COMPLETION_REQUEST) return 0;

  writeErr(NO_GRPC_PROXY);
  return 1;
}
