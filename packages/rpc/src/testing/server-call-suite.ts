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
    const scene = open(kind);
    const owner = new Owner();
    scene.call.owner = owner;
    return Object.assign(scene, { owner });
  };
  const send = ({ call, encode }: CallUnderTest, text: string): boolean => {
    const bytes = encode(text);
    const isTakingMore = call.send(bytes, 0, bytes.length);
    // Only what the call has copied counts.
    bytes.fill(0);
    return isTakingMore;
  };
  /** Sends until the call takes no more, also when everything on the way to the client is full. */
  const fill = (scene: CallUnderTest & { readonly owner: Owner }): void => {
    const { heard } = scene.owner;
    scene.stopReading();
    let sent = 0;
    do {
      heard.length = 0;
      while (send(scene, LONG_TEXT)) assert.ok(++sent < TOO_MANY, "a client that does not read is noticed");
      scene.settle();
    } while (heard.length > 0);
    assert.ok(scene.call.queuedBytes > 0);
  };

  test(`${name}: an answer ends the call, and nothing has any effect afterwards`, () => {
    const scene = begin("unary");
    const { call, owner } = scene;
    assert.deepEqual([call.isOpen, scene.ending()], [true, null]);
    const bytes = scene.encode("answer");
    call.respond(bytes, 0, bytes.length);
    assert.equal(call.isOpen, false, "at once");
    call.respond(bytes, 0, bytes.length);
    call.fail(13, "too late");
    call.end();
    bytes.fill(0);
    scene.settle();
    scene.cancel();
    scene.settle();
    assert.deepEqual([scene.messages(), scene.ending(), owner.heard], [["answer"], "", []]);
  });

  test(`${name}: an error ends the call like an answer`, () => {
    const scene = begin("unary");
    scene.call.fail(9, "not now");
    assert.equal(scene.call.isOpen, false);
    const bytes = scene.encode("answer");
    scene.call.respond(bytes, 0, bytes.length);
    scene.settle();
    assert.deepEqual([scene.messages(), scene.ending(), scene.owner.heard], [[], "not now", []]);
  });

  test(`${name}: the messages of a stream arrive in order, and before its end`, () => {
    for (const error of ["", "broken"]) {
      const scene = begin("stream");
      const { call, encode } = scene;
      assert.equal(send(scene, "one"), true);
      const [two, three] = [encode("two"), encode("three")];
      // A client may get each part in another form, so parts are whole fields.
      call.sendShared(NO_BYTES, 0, 0, two);
      call.sendPieces(three, 0, three.length, [NO_BYTES, NO_BYTES], 0);
      if (error === "") call.end();
      else call.fail(14, error);
      assert.deepEqual([call.isOpen, send(scene, "four")], [false, false]);
      scene.settle();
      assert.deepEqual([scene.messages(), scene.ending(), scene.owner.heard], [["one", "two", "three"], error, []]);
    }
  });

  test(`${name}: an answer is made while it is sent, and its source released once`, () => {
    const scene = begin("unary");
    const bytes = scene.encode("in pieces");
    const source = new Pieces(scene.call, bytes);
    scene.call.respondFrom(bytes.length, source);
    assert.equal(scene.call.isOpen, false, "it was answered");
    scene.settle();
    assert.deepEqual([scene.ending(), source.releases], [null, 0]);
    source.goOn();
    scene.settle();
    assert.deepEqual([scene.messages(), scene.ending(), source.releases], [["in pieces"], "", 1]);
    const late = new Pieces(scene.call, bytes);
    scene.call.respondFrom(bytes.length, late);
    assert.equal(late.releases, 1, "at once, if the call has ended");
  });

  test(`${name}: the source of an answer is released when the client goes, or when the rest can't be made`, () => {
    for (const isCutOff of [false, true]) {
      const scene = begin("unary");
      const bytes = scene.encode("in pieces");
      const source = new Pieces(scene.call, bytes);
      scene.call.isCarriedOut = true;
      scene.call.respondFrom(bytes.length, source);
      scene.settle();
      if (isCutOff) scene.call.cutOff();
      else scene.cancel();
      scene.settle();
      assert.deepEqual([scene.messages(), source.releases, scene.owner.heard], [[], 1, []]);
      assert.notEqual(scene.ending(), "", "nobody takes it for a whole answer");
    }
  });

  test(`${name}: the owner hears once that the client has given the call up`, () => {
    for (const kind of ["unary", "stream"] as const) {
      const scene = begin(kind);
      scene.cancel();
      scene.settle();
      scene.cancel();
      scene.settle();
      assert.deepEqual([scene.owner.heard, scene.call.isOpen], [["cancelled"], false]);
      scene.call.fail(13, "too late");
      assert.equal(send(scene, "too late"), false);
      scene.settle();
      assert.deepEqual([scene.messages(), scene.owner.heard], [[], ["cancelled"]]);
    }
  });

  test(`${name}: the owner hears once that a client which did not read has read on`, () => {
    const scene = begin("stream");
    fill(scene);
    scene.readOn();
    scene.settle();
    assert.deepEqual([scene.owner.heard, scene.call.queuedBytes], [["drained"], 0]);
    scene.settle();
    assert.equal(send(scene, "more"), true);
    scene.settle();
    assert.deepEqual([scene.messages().at(-1), scene.owner.heard], ["more", ["drained"]]);
  });

  test(`${name}: an owner may ask to hear of it before the queue is full, and not if nothing waits`, () => {
    const scene = begin("stream");
    scene.call.awaitDrain();
    send(scene, "read at once");
    scene.settle();
    assert.deepEqual(scene.owner.heard, []);
    scene.stopReading();
    for (let i = 0; i < 2; i++) send(scene, LONG_TEXT);
    scene.call.awaitDrain();
    scene.settle();
    scene.readOn();
    scene.settle();
    assert.deepEqual(scene.owner.heard, ["drained"]);
  });

  test(`${name}: a client that comes back after the end of its stream gets all of it, and the owner hears nothing`, () => {
    const scene = begin("stream");
    fill(scene);
    scene.call.end();
    scene.settle();
    scene.readOn();
    scene.settle();
    assert.deepEqual([scene.ending(), scene.owner.heard], ["", []]);
    assert.equal(scene.messages().at(-1), LONG_TEXT);
  });
}
