/**
 * Contract tests that every ServerCall implementation must pass, whether its client is a gRPC connection, an HTTP
 * request, another service or a test. Each implementation's test file calls {@link serverCallSuite}.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_BYTES } from "@quorate/platform";
import type { BodySource } from "../http2/output-buffer.ts";
import type { CallOwner, ServerCall } from "../server/method.ts";

/** The service side and the client side of the call under test. */
export interface CallUnderTest {
  readonly call: ServerCall;
  /** The complete messages sent to the client, in order. May include messages that it has not read. */
  messages(): readonly string[];
  /** Null while the call is open, "" if it succeeded, otherwise the error message. */
  ending(): string | null;
  /** Makes the client stop reading responses until {@link readOn} is called. */
  stopReading(): void;
  readOn(): void;
  /** Cancels the call from the client side. */
  cancel(): void;
  /** Runs all pending work without advancing the clock. */
  settle(): void;
  /** Encodes this text as a response message of the method. */
  encode(text: string): Uint8Array;
}

class Owner implements CallOwner {
  readonly heard: string[] = [];

  cancelled(_call: ServerCall, reason: string): void {
    this.heard.push(reason);
  }

  drained(): void {
    this.heard.push("drained");
  }
}

/** A body source that produces a message in three reads, of which the second returns no data. */
class Pieces implements BodySource {
  readonly #call: ServerCall;
  readonly #bytes: Uint8Array;
  #reads = 0;
  #at = 0;
  releases = 0;

  constructor(call: ServerCall, bytes: Uint8Array) {
    this.#call = call;
    this.#bytes = bytes;
  }

  read(maxBytes: number): Uint8Array | null {
    assert.equal(this.releases, 0, "nothing is read after the release");
    if (this.#reads++ === 1) return null;
    const start = this.#at;
    const wanted = this.#reads === 1 ? 2 : this.#bytes.length - start;
    this.#at += Math.min(wanted, maxBytes);
    return this.#bytes.subarray(start, this.#at);
  }

  released(): void {
    this.releases++;
  }

  goOn(): void {
    this.#call.resume();
  }
}

const LONG_TEXT = "long ".repeat(10_000);
/**
 * The number of LONG_TEXT messages that a test sends to fill all buffers. It is large enough to cause backpressure on
 * every kind of connection.
 */
const TOO_MANY = 100;

/**
 * Registers the tests. `open` starts a call to a method of the given kind, whose client reads everything immediately.
 */
export function serverCallSuite(name: string, open: (kind: "unary" | "stream") => CallUnderTest): void {
  const begin = (kind: "unary" | "stream"): CallUnderTest & { readonly owner: Owner } => {
    const fixture = open(kind);
    const owner = new Owner();
    fixture.call.owner = owner;
    return Object.assign(fixture, { owner });
  };
  const send = ({ call, encode }: CallUnderTest, text: string): boolean => {
    const bytes = encode(text);
    const isTakingMore = call.send(bytes, 0, bytes.length);
    // Overwrite the buffer to check that the call copied it.
    bytes.fill(0);
    return isTakingMore;
  };
  /** Sends until the call applies backpressure and all buffers on the way to the client are full. */
  const fill = (fixture: CallUnderTest & { readonly owner: Owner }): void => {
    const { heard } = fixture.owner;
    fixture.stopReading();
    let sent = 0;
    do {
      heard.length = 0;
      while (send(fixture, LONG_TEXT)) assert.ok(++sent < TOO_MANY, "a client that does not read is noticed");
      fixture.settle();
    } while (heard.length > 0);
    assert.ok(fixture.call.queuedBytes > 0);
  };

  test(`${name}: a response completes the call, and later operations have no effect`, () => {
    const fixture = begin("unary");
    const { call, owner } = fixture;
    assert.deepEqual([call.isOpen, fixture.ending()], [true, null]);
    const bytes = fixture.encode("answer");
    call.respond(bytes, 0, bytes.length);
    assert.equal(call.isOpen, false, "at once");
    call.respond(bytes, 0, bytes.length);
    call.fail(13, "too late");
    call.end();
    bytes.fill(0);
    fixture.settle();
    fixture.cancel();
    fixture.settle();
    assert.deepEqual([fixture.messages(), fixture.ending(), owner.heard], [["answer"], "", []]);
  });

  test(`${name}: an error completes the call like a response`, () => {
    const fixture = begin("unary");
    fixture.call.fail(9, "not now");
    assert.equal(fixture.call.isOpen, false);
    const bytes = fixture.encode("answer");
    fixture.call.respond(bytes, 0, bytes.length);
    fixture.settle();
    assert.deepEqual([fixture.messages(), fixture.ending(), fixture.owner.heard], [[], "not now", []]);
  });

  test(`${name}: the messages of a stream arrive in order, and before its end`, () => {
    for (const error of ["", "broken"]) {
      const fixture = begin("stream");
      const { call, encode } = fixture;
      assert.equal(send(fixture, "one"), true);
      const [two, three] = [encode("two"), encode("three")];
      // Share a whole encoded message. An implementation may convert the two parts passed to `sendShared` separately
      // (to JSON, for example), so each part must consist of whole protobuf fields.
      call.sendShared(NO_BYTES, 0, 0, two);
      call.sendPieces(three, 0, three.length, [NO_BYTES, NO_BYTES], 0);
      if (error === "") call.end();
      else call.fail(14, error);
      assert.deepEqual([call.isOpen, send(fixture, "four")], [false, false]);
      fixture.settle();
      assert.deepEqual(
        [fixture.messages(), fixture.ending(), fixture.owner.heard],
        [["one", "two", "three"], error, []],
      );
    }
  });

  test(`${name}: a response is produced while it is sent, and its source is released once`, () => {
    const fixture = begin("unary");
    const bytes = fixture.encode("in pieces");
    const source = new Pieces(fixture.call, bytes);
    fixture.call.respondFrom(bytes.length, source);
    assert.equal(fixture.call.isOpen, false, "it was answered");
    fixture.settle();
    assert.deepEqual([fixture.ending(), source.releases], [null, 0]);
    source.goOn();
    fixture.settle();
    assert.deepEqual([fixture.messages(), fixture.ending(), source.releases], [["in pieces"], "", 1]);
    const late = new Pieces(fixture.call, bytes);
    fixture.call.respondFrom(bytes.length, late);
    assert.equal(late.releases, 1, "at once, if the call has ended");
  });

  test(`${name}: a response's source is released when the client cancels or the response is aborted`, () => {
    for (const isCutOff of [false, true]) {
      const fixture = begin("unary");
      const bytes = fixture.encode("in pieces");
      const source = new Pieces(fixture.call, bytes);
      fixture.call.isCarriedOut = true;
      fixture.call.respondFrom(bytes.length, source);
      fixture.settle();
      if (isCutOff) fixture.call.cutOff();
      else fixture.cancel();
      fixture.settle();
      assert.deepEqual([fixture.messages(), source.releases, fixture.owner.heard], [[], 1, []]);
      assert.notEqual(fixture.ending(), "", "nobody takes it for a whole answer");
    }
  });

  test(`${name}: the owner is notified once when the client cancels`, () => {
    for (const kind of ["unary", "stream"] as const) {
      const fixture = begin(kind);
      fixture.cancel();
      fixture.settle();
      fixture.cancel();
      fixture.settle();
      assert.deepEqual([fixture.owner.heard, fixture.call.isOpen], [["cancelled"], false]);
      fixture.call.fail(13, "too late");
      assert.equal(send(fixture, "too late"), false);
      fixture.settle();
      assert.deepEqual([fixture.messages(), fixture.owner.heard], [[], ["cancelled"]]);
    }
  });

  test(`${name}: the owner is notified once when a stalled client resumes reading`, () => {
    const fixture = begin("stream");
    fill(fixture);
    fixture.readOn();
    fixture.settle();
    assert.deepEqual([fixture.owner.heard, fixture.call.queuedBytes], [["drained"], 0]);
    fixture.settle();
    assert.equal(send(fixture, "more"), true);
    fixture.settle();
    assert.deepEqual([fixture.messages().at(-1), fixture.owner.heard], ["more", ["drained"]]);
  });

  test(`${name}: awaitDrain notifies the owner before the queue is full, but not if the queue is empty`, () => {
    const fixture = begin("stream");
    fixture.call.awaitDrain();
    send(fixture, "read at once");
    fixture.settle();
    assert.deepEqual(fixture.owner.heard, []);
    fixture.stopReading();
    for (let i = 0; i < 2; i++) send(fixture, LONG_TEXT);
    fixture.call.awaitDrain();
    fixture.settle();
    fixture.readOn();
    fixture.settle();
    assert.deepEqual(fixture.owner.heard, ["drained"]);
  });

  test(`${name}: a client that resumes reading after the stream completed receives all of it, and the owner is not notified`, () => {
    const fixture = begin("stream");
    fill(fixture);
    fixture.call.end();
    fixture.settle();
    fixture.readOn();
    fixture.settle();
    assert.deepEqual([fixture.ending(), fixture.owner.heard], ["", []]);
    assert.equal(fixture.messages().at(-1), LONG_TEXT);
  });
}
