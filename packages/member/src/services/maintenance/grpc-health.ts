/**
 * Implements the grpc.health.v1.Health service. The only service name is "", for the whole member. Its status is
 * SERVING from the start, except while {@link Health.pause} is in effect. A Watch sends the status immediately and on
 * every change. A Watch of an unknown name sends SERVICE_UNKNOWN and stays open, as the protocol requires.
 */

import { ServingStatus } from "@quorate/api";
import { HealthCheckRequest, HealthCheckResponse, HealthListRequest, HealthListResponse } from "@quorate/api/messages";
import type { Log } from "@quorate/platform";
import type { Method, ServerCall } from "@quorate/rpc";
import { respond, serverStream, unary } from "../../interceptors/unary-method.ts";
import { failWith, responseWriter, sendWith } from "../../responses/respond.ts";

/** The member's gRPC serving status, and the Watch streams to notify when it changes. */
export class Health {
  /** A value of ServingStatus. */
  status: number = ServingStatus.SERVING;
  readonly #log: Log;
  readonly #watchers = new Set<ServerCall>();
  readonly #owner = { cancelled: (call: ServerCall): void => void this.#watchers.delete(call) };

  constructor(log: Log) {
    this.#log = log;
  }

  /** Sets the status to NOT_SERVING for the given reason, or back to SERVING if `reason` is null. */
  pause(reason: string | null): void {
    const status = reason === null ? ServingStatus.SERVING : ServingStatus.NOT_SERVING;
    if (status === this.status) return;
    this.status = status;
    if (reason === null) this.#log.info("grpc service status changed", { service: "", status: "SERVING" });
    else this.#log.warn("grpc service status changed", { service: "", status: "NOT_SERVING", reason });
    for (const call of this.#watchers) sendStatus(call, status);
  }

  /** Sends the status on a stream, now and on every change. */
  watch(call: ServerCall): void {
    call.owner = this.#owner;
    this.#watchers.add(call);
    sendStatus(call, this.status);
  }
}

export function healthMethods(health: Health): [string, Method][] {
  return [
    unary("/grpc.health.v1.Health/Check", HealthCheckRequest, (call, { service }) => {
      if (service === "") respond(call, HealthCheckResponse, { status: health.status });
      else failWith(call, "UnknownService");
    }),
    unary("/grpc.health.v1.Health/List", HealthListRequest, (call) => {
      respond(call, HealthListResponse, { statuses: [{ key: "", value: { status: health.status } }] });
    }),
    serverStream("/grpc.health.v1.Health/Watch", HealthCheckRequest, (call, { service }) => {
      if (service === "") health.watch(call);
      else sendStatus(call, ServingStatus.SERVICE_UNKNOWN);
    }),
  ];
}

function sendStatus(call: ServerCall, status: number): void {
  responseWriter.reset();
  HealthCheckResponse.write(responseWriter, { status });
  sendWith(call, responseWriter);
}
