/**
 * Checks, while auth is on, who makes a call and whether that user may call the method. The method's row in the table of methods
 * (`permission` in packages/api/src/methods.ts) says who may; a method without a row can't be served. Only the method itself
 * knows which keys a request touches. So rows that speak of keys let every user in, and the method or the applier checks each key
 * (state/key-permissions.ts).
 *
 *   unary, server stream   call ─▶ caller known? ─┬─ yes ─▶ allowed? ─▶ the method
 *                                                 └─ no: a copy of the request waits until the caller is known
 *   stream                 each message ─▶ caller? ─▶ the method ({@link GuardedStream})
 *
 * A call ends with "too many requests" if there is no room for its copy ({@link WaitingRoom}), or if too many tokens are being
 * resolved.
 *
 * The token is checked for every request, so it stops working as soon as it has ended. While auth is off all this costs one
 * comparison.
 */
import { AlarmAction, type ErrorKind, METHODS_BY_PATH, type PermissionClass } from "@quorate/api";
import { AlarmRequest } from "@quorate/api/messages";
import type { CallOwner, Method, ServerCall, StreamHandler } from "@quorate/rpc";
import { assert, Tally } from "@quorate/world";
import { failThrown, failWith } from "../answers/answer.ts";
import type { MemberView } from "../member-view.ts";
import { callerOf, isStranger } from "./caller.ts";
import { Callers } from "./callers.ts";

export class Gate {
  readonly #member: Pick<MemberView, "flush" | "options" | "state">;
  readonly #callers: Callers;
  readonly #room = new WaitingRoom();

  constructor(member: Pick<MemberView, "flush" | "options" | "state">) {
    this.#member = member;
    this.#callers = new Callers(member);
  }

  /** Wraps the check around a method. */
  guard(path: string, method: Method): Method {
    const row = METHODS_BY_PATH.get(path);
    assert(row !== undefined, "every method that is served says what its caller needs");
    const { permission } = row;
    if (permission === "none" || permission === "byParts") return method;
    if (method.kind === "stream") {
      return { kind: "stream", open: (call) => new GuardedStream(this.#callers, this.#room, method.open(call)) };
    }
    return {
      kind: method.kind,
      handle: (call, buffer, start, end) => {
        if (!this.#member.state.auth.isEnabled) method.handle(call, buffer, start, end);
        else if (this.#callers.identify(call)) this.#admit(permission, method, call, buffer, start, end);
        else this.#admitLater(permission, method, call, buffer, start, end);
      },
    };
  }

  /** Keeps a copy of the request until the caller is known. */
  #admitLater(
    permission: PermissionClass,
    method: Exclude<Method, { readonly kind: "stream" }>,
    call: ServerCall,
    buffer: Uint8Array,
    start: number,
    end: number,
  ): void {
    const stay = this.#room.enter(call);
    if (!stay.add(buffer, start, end)) {
      stay.leave();
      failWith(call, "TooManyRequests");
      return;
    }
    this.#callers.resolve(call, (isIdentified) => {
      const [copy] = stay.leave();
      if (isIdentified) this.#admit(permission, method, call, copy!, 0, copy!.length);
      else failWith(call, "TooManyRequests");
    });
  }

  #admit(
    permission: PermissionClass,
    method: Exclude<Method, { readonly kind: "stream" }>,
    call: ServerCall,
    buffer: Uint8Array,
    start: number,
    end: number,
  ): void {
    let refused: ErrorKind | null;
    try {
      refused = this.#refusal(permission, call, buffer, start, end);
    } catch (error) {
      failThrown(call, error);
      return;
    }
    if (refused === null) method.handle(call, buffer, start, end);
    else failWith(call, refused);
  }

  /** The error that refuses the call; null if the caller may call the method. */
  #refusal(
    permission: PermissionClass,
    call: ServerCall,
    buffer: Uint8Array,
    start: number,
    end: number,
  ): ErrorKind | null {
    if (isStranger(call)) return "InvalidAuthToken";
    const caller = callerOf(call);
    switch (permission) {
      case "none":
      case "byParts":
      case "validIfAny":
      // The applier decides, for it depends on the user or role that the request is about.
      case "rootOrSelf":
        return null;
      case "keys":
        // An empty transaction has no bytes and touches no key.
        return caller === null && end > start ? "UserEmpty" : null;
      case "identity":
      case "leaseKeysRead":
      case "leaseKeysWrite":
        return caller === null ? "UserEmpty" : null;
      case "rootUnlessGet": {
        const isGet = AlarmRequest.decodeRequest(buffer, start, end).action === AlarmAction.GET;
        if (isGet) return caller === null ? "UserEmpty" : null;
        return this.#member.state.auth.authoriseAdmin(caller);
      }
      case "root":
        return this.#member.state.auth.authoriseAdmin(caller);
      default:
        return permission satisfies never;
    }
  }
}

/** Ignores what a client still sends on a stream that was refused. */
export const REFUSED: StreamHandler = { message: () => {}, halfClosed: () => {} };

/** Messages of one stream that may wait for its caller. */
const WAITING_MESSAGES_MAX = 1000;

/**
 * Finds out the caller of every message of a stream before the method sees the message, so a token that has ended takes effect in
 * the middle of a stream. While a caller is not known yet, later messages wait in order behind the first.
 *
 * Messages with an invalid token are passed on as well: the method asks `isStranger` and refuses them in its own way.
 */
class GuardedStream implements StreamHandler {
  readonly #callers: Callers;
  readonly #room: WaitingRoom;
  readonly #inner: StreamHandler;
  /** The messages that wait; null if there are none. */
  #waiting: Stay | null = null;
  #isHalfClosed = false;

  constructor(callers: Callers, room: WaitingRoom, inner: StreamHandler) {
    this.#callers = callers;
    this.#room = room;
    this.#inner = inner;
  }

  message(call: ServerCall, buffer: Uint8Array, start: number, end: number): void {
    if (this.#waiting !== null) {
      this.#wait(this.#waiting, call, buffer, start, end);
    } else if (this.#callers.identify(call)) {
      this.#inner.message(call, buffer, start, end);
    } else {
      const waiting = this.#room.enter(call);
      this.#waiting = waiting;
      this.#wait(waiting, call, buffer, start, end);
      if (call.isOpen) this.#callers.resolve(call, (isIdentified) => this.#goOn(waiting, call, isIdentified));
    }
  }

  halfClosed(call: ServerCall): void {
    if (this.#waiting === null) this.#inner.halfClosed(call);
    else this.#isHalfClosed = true;
  }

  #wait(waiting: Stay, call: ServerCall, buffer: Uint8Array, start: number, end: number): void {
    if (!call.isOpen) return;
    if (waiting.messageCount >= WAITING_MESSAGES_MAX || !waiting.add(buffer, start, end)) refuseTooMany(call);
  }

  /** Passes the waiting messages on. A stream has one token for all its messages, so they have the same caller. */
  #goOn(waiting: Stay, call: ServerCall, isIdentified: boolean): void {
    const messages = waiting.leave();
    this.#waiting = null;
    if (!isIdentified) refuseTooMany(call);
    for (const message of messages) if (call.isOpen) this.#inner.message(call, message, 0, message.length);
    if (this.#isHalfClosed && call.isOpen) this.#inner.halfClosed(call);
  }
}

/** Ends the stream with "too many requests". Its service is told as if the client had gone. */
export function refuseTooMany(call: ServerCall): void {
  if (!call.isOpen) return;
  failWith(call, "TooManyRequests");
  call.owner?.cancelled(call, "cancelled");
}

/** Room for eight of the largest requests. */
const ROOM_BYTES = 16 * 1024 * 1024;
/** Rough cost of a message besides its bytes. */
const MESSAGE_OVERHEAD_BYTES = 256;

/**
 * Keeps copies of requests whose callers are not known yet. Anybody can make up a token that takes a while to check, so
 * all copies together have a limit, and a call that ends gives its copies up. When there is no room left, a call that came by the
 * connection with the most is refused.
 *
 *   enter(call) ─▶ Stay: add(message) … ─┬─▶ leave(): the messages, in order
 *                                        └─▶ the call ends or is refused: the messages are dropped, and its owner is told
 */
export class WaitingRoom {
  #usedBytes = 0;
  /** Those that have messages here, in the order they came. */
  readonly #stays = new Set<Stay>();
  readonly #connections = new Tally();

  get usedBytes(): number {
    return this.#usedBytes;
  }

  /** Lets the messages of a call wait. Until the stay is left, it takes the place of the call's owner. */
  enter(call: ServerCall): Stay {
    return new Stay(this, call);
  }

  /** Takes room for a message, if need be that of another stay. Returns false if `stay` itself has to go. */
  take(stay: Stay, bytes: number): boolean {
    this.#change(stay, bytes);
    this.#stays.add(stay);
    while (this.#usedBytes > ROOM_BYTES) {
      const greediest = this.#connections.most();
      let newest = stay;
      for (const each of this.#stays) if (each.connection === greediest) newest = each;
      if (stay.connection === greediest) newest = stay;
      if (newest === stay) {
        this.#change(stay, -bytes);
        return false;
      }
      newest.refuse();
    }
    return true;
  }

  giveBack(stay: Stay, bytes: number): void {
    this.#stays.delete(stay);
    this.#change(stay, -bytes);
  }

  #change({ connection }: Stay, bytes: number): void {
    this.#usedBytes += bytes;
    this.#connections.change(connection, bytes);
  }
}

/** The waiting messages of one call. */
export class Stay implements CallOwner {
  readonly #room: WaitingRoom;
  readonly #call: ServerCall;
  readonly #owner: CallOwner | null;
  #messages: Buffer[] = [];
  #bytes = 0;

  constructor(room: WaitingRoom, call: ServerCall) {
    this.#room = room;
    this.#call = call;
    this.#owner = call.owner;
    call.owner = this;
  }

  get connection(): unknown {
    return this.#call.connection;
  }

  get messageCount(): number {
    return this.#messages.length;
  }

  /** Keeps a copy of the message. Returns false if there is no room for it. */
  add(buffer: Uint8Array, start: number, end: number): boolean {
    const bytes = end - start + MESSAGE_OVERHEAD_BYTES;
    if (!this.#room.take(this, bytes)) return false;
    this.#bytes += bytes;
    this.#messages.push(Buffer.from(buffer.subarray(start, end)));
    return true;
  }

  /** Ends the stay and returns the messages in order; none if the call was cancelled meanwhile. */
  leave(): Buffer[] {
    if (this.#call.owner === this) this.#call.owner = this.#owner;
    this.#room.giveBack(this, this.#bytes);
    this.#bytes = 0;
    const messages = this.#messages;
    this.#messages = [];
    return messages;
  }

  /** Ends the call with "too many requests". Its service is told as if the client had gone. */
  refuse(): void {
    this.leave();
    failWith(this.#call, "TooManyRequests");
    this.#owner?.cancelled(this.#call, "cancelled");
  }

  cancelled(call: ServerCall, reason: "cancelled" | "deadline" | "connection"): void {
    this.leave();
    this.#owner?.cancelled(call, reason);
  }

  drained(call: ServerCall): void {
    this.#owner?.drained?.(call);
  }
}
