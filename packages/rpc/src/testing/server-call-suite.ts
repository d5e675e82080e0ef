/**
 * Tests that every ServerCall must pass, whoever its client is: a gRPC connection, an HTTP request, another service or a test. A test
 * file of each calls {@link serverCallSuite}.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_BYTES } from "@quorate/platform";
import type { BodySource } from "../http2/output-buffer.ts";
import type { CallOwner, ServerCall } from "../server/method.ts";

/** A call that a service has got, and its client. */
export interface CallUnderTest {
  readonly call: ServerCall;
  /** The client's messages, whole and in order. Those that it has not read may be among them. */
  messages(): readonly string[];
  /** Null while the client waits for more, "" if the call has ended well, else the error's text. */
  ending(): string | null;
  /** The client reads nothing until {@link readOn}. */
  stopReading(): void;
  readOn(): void;
  /** The client gives the call up. */
  cancel(): void;
  /** Lets everything happen that needs no time to pass. */
  settle(): void;
  /** A message with this text, as the method answers it. */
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

/** Produces a message in three pieces. It has nothing for the second read. */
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
/** More messages of this text than any client's connection lets wait. */
const TOO_MANY = 100;

/** `open` gets a call to a method of this kind, whose client reads everything at once. */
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
    // Only what the call has copied counts.
    bytes.fill(0);
    return isTakingMore;
  };
  /** Sends until the call takes no more, also when everything on the way to the client is full. */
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

  test(`${name}: an answer ends the call, and nothing has any effect afterwards`, () => {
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

  test(`${name}: an error ends the call like an answer`, () => {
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
      // A client may get each part in another form, so parts are whole fields.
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

  test(`${name}: an answer is made while it is sent, and its source released once`, () => {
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

  test(`${name}: the source of an answer is released when the client goes, or when the rest can't be made`, () => {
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

  test(`${name}: the owner hears once that the client has given the call up`, () => {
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

  test(`${name}: the owner hears once that a client which did not read has read on`, () => {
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

  test(`${name}: an owner may ask to hear of it before the queue is full, and not if nothing waits`, () => {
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

  test(`${name}: a client that comes back after the end of its stream gets all of it, and the owner hears nothing`, () => {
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
