/**
 * Implements Maintenance.Snapshot: streams the database in etcd's file format, followed by the file's SHA-256. Clients
 * append the digest to the file. A restore detects the digest from the file's size.
 *
 *   SnapshotResponse {remaining_bytes, blob of 32 KiB, version} ... {remaining_bytes 0, blob} {remaining_bytes 0, digest}
 *
 * The file is written first (snapshots/client-snapshots.ts), so its size is known for the first message. Then each
 * event-loop turn reads, hashes and sends one chunk, unless the client applies backpressure. So a put is delayed by a
 * fraction of a millisecond at most, and only one chunk is in memory besides those in the connection's send queue.
 */

import { createHash } from "node:crypto";
import { SnapshotRequest, SnapshotResponse } from "@quorate/api/messages";
import { type SnapshotInfo, StorageCorruptError } from "@quorate/mvcc";
import { type CallOwner, type Method, type ServerCall, StatusCode } from "@quorate/rpc";
import { decoding } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";
import { failCorrupt, failThrown, failWith, responseWriter, sendWith } from "../../responses/respond.ts";
import { type ClientSnapshot, SnapshotGivenUp, type SnapshotReader } from "../../snapshots/client-snapshots.ts";

/** The size of a snapshot chunk, as in etcd. */
export const SNAPSHOT_BLOB_BYTES: number = 32 * 1024;

export function snapshotMethod(member: MemberView): [string, Method] {
  const open = (call: ServerCall): void => {
    call.owner = new SnapshotStream(member, call);
  };
  const handle = decoding(SnapshotRequest, open, failThrown);
  return ["/etcdserverpb.Maintenance/Snapshot", { kind: "serverStream", handle }];
}

class SnapshotStream implements CallOwner, SnapshotReader {
  readonly #member: MemberView;
  readonly #call: ServerCall;
  readonly #snapshot: ClientSnapshot;
  readonly #digest = createHash("sha256");
  readonly #startedMs: number;
  /** The size and storage version of the snapshot file; null until the file is written. */
  #cut: SnapshotInfo | null = null;
  #blob = Buffer.alloc(0);
  #sentBytes = 0;

  /** @throws TooManySnapshots */
  constructor(member: MemberView, call: ServerCall) {
    this.#member = member;
    this.#call = call;
    this.#startedMs = member.options.clock.monotonicMs();
    this.#snapshot = member.clientSnapshots.open(this);
  }

  drained(): void {
    this.#next();
  }

  cancelled(): void {
    const { log } = this.#member.options;
    log.warn("client cancelled a database snapshot", { "sent-bytes": this.#sentBytes });
    this.#snapshot.release();
  }

  made(cut: SnapshotInfo): void {
    this.#cut = cut;
    const { sizeBytes, storageVersion } = cut;
    this.#member.options.log.info("sending database snapshot to client", {
      "total-bytes": sizeBytes,
      "storage-version": storageVersion,
    });
    this.#next();
  }

  /** Reads and sends the next chunk, or the digest after the last chunk. */
  #next(): void {
    const leftBytes = this.#cut!.sizeBytes - this.#sentBytes;
    if (leftBytes === 0) return this.#end();
    const sizeBytes = Math.min(leftBytes, SNAPSHOT_BLOB_BYTES);
    if (this.#blob.length !== sizeBytes) this.#blob = Buffer.allocUnsafeSlow(sizeBytes);
    this.#snapshot.read(this.#blob, this.#sentBytes, (error, readBytes) => {
      if (error !== null) return this.failed(error);
      if (readBytes !== sizeBytes) return this.failed(new Error(`the snapshot's file ends ${leftBytes} bytes early`));
      this.#digest.update(this.#blob);
      this.#sentBytes += sizeBytes;
      const mayContinue = this.#send(this.#blob);
      this.#member.flush();
      if (mayContinue) this.#next();
    });
  }

  #end(): void {
    this.#send(this.#digest.digest());
    this.#call.end();
    this.#snapshot.release();
    const { log, clock } = this.#member.options;
    const tookMs = clock.monotonicMs() - this.#startedMs;
    this.#member.counters.snapshotSeconds.observe(tookMs / 1000);
    log.info("successfully sent database snapshot to client", { "total-bytes": this.#sentBytes, "took-ms": tookMs });
    this.#member.flush();
  }

  #send(blob: Uint8Array): boolean {
    const { sizeBytes, storageVersion } = this.#cut!;
    responseWriter.reset();
    SnapshotResponse.write(responseWriter, {
      remainingBytes: sizeBytes - this.#sentBytes,
      blob,
      version: storageVersion,
    });
    return sendWith(this.#call, responseWriter);
  }

  failed(error: Error): void {
    this.#snapshot.release();
    const { code } = error as { code?: string };
    this.#member.options.log.warn("failed to send a database snapshot to a client", { error });
    // Writing the snapshot file was cancelled, because the member is stopping or a snapshot from the leader is
    // replacing the database.
    if (code === "ECANCELED") failWith(this.#call, this.#member.isStopping ? "Stopped" : "LeaderChanged");
    else if (error instanceof SnapshotGivenUp) this.#call.fail(StatusCode.Unavailable, `etcdserver: ${error.message}`);
    else if (error.cause instanceof StorageCorruptError) failCorrupt(this.#call, error.cause);
    else if (code === "ENOSPC") this.#call.fail(StatusCode.ResourceExhausted, `etcdserver: ${error.message}`);
    else this.#call.fail(StatusCode.Unknown, `etcdserver: ${error.message}`);
    this.#member.flush();
  }
}
