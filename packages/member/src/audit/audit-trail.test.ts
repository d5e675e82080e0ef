import assert from "node:assert/strict";
import { test } from "node:test";
import { DEPTH_IN_ENTRY, decodeTxnRequest, ERRORS, PutView, StatusCode } from "@quorate/api";
import { PutRequest, RangeRequest, TxnRequest, UnlockRequest } from "@quorate/api/messages";
import type { TxnResult } from "@quorate/mvcc";
import { sweep } from "@quorate/platform/testing";
import type { ObservedCall, ServerCall } from "@quorate/rpc";
import { type AuditEvent, AuditTrail } from "./audit-trail.ts";
import { CallAuditor } from "./call-auditor.ts";
import { AuditedConnection, type CallRecord } from "./call-record.ts";
import { LineQueue } from "./line-queue.ts";
import { type AuditedReads, ReadSelection } from "./read-selection.ts";
import { OPS_MAX, TxnSummary } from "./txn-summary.ts";

type Line = Record<string, unknown>;

const bytes = (text: string): Buffer => Buffer.from(text, "latin1");
const remoteOf = (host: string) => ({ address: `${host}:4000`, certificate: null });
const WRITE: AuditEvent = { remote: remoteOf("10.0.0.1"), via: "grpc", kind: "write", method: "KV/Put", outcome: "ok" };
const DENIAL: AuditEvent = { ...WRITE, outcome: "denied" };

class Fixture {
  nowMs = 0;
  caller: unknown = "nobody";
  peer = { remote: WRITE.remote };
  readonly queue = new LineQueue(() => {});
  readonly trail: AuditTrail;
  readonly store = { revision: 77 };
  readonly auth = { isEnabled: false, rolesOf: () => [] };
  readonly #auditor: CallAuditor;
  readonly #nextTurn: (() => void)[] = [];

  constructor(reads: AuditedReads = "none", isRequired = false, memberName = "m") {
    const clock = { wallMs: () => this.nowMs, monotonicMs: () => this.nowMs };
    this.trail = new AuditTrail({
      memberName,
      reads,
      isRequired,
      clock,
      timers: { nextTurn: (run) => void this.#nextTurn.push(run) },
      queue: this.queue,
      isOutputFailing: () => false,
    });
    const member = { options: { maxTxnOps: 1000 }, state: { store: this.store, auth: this.auth } };
    const connections = new Map<unknown, AuditedConnection>();
    const connectionOf = (peer: unknown): AuditedConnection => {
      if (!connections.has(peer)) connections.set(peer, new AuditedConnection((peer as Fixture["peer"]).remote));
      return connections.get(peer)!;
    };
    this.#auditor = new CallAuditor(this.trail, member as never, connectionOf, {});
  }

  /** Ends the turn, removes the queued lines as the writer does, and checks that they are short, printable ASCII. */
  lines(): Line[] {
    for (const run of this.#nextTurn.splice(0)) run();
    return this.queue.take().flatMap((batch) => {
      const text = batch.bytes.toString("latin1", 0, batch.length);
      this.queue.release(batch);
      assert.doesNotMatch(text, /[^ -~\n]/);
      for (const line of text.split("\n")) assert.ok(line.length < 30_000);
      return text
        .trimEnd()
        .split("\n")
        .map((line) => JSON.parse(line) as Line);
    });
  }

  /** Runs one call, by default of the KV service, and returns its lines. */
  call(...args: Parameters<Fixture["callInTurn"]>): Line[] {
    this.callInTurn(...args);
    return this.lines();
  }

  callInTurn(name: string, request: Uint8Array, status = { code: 0, message: "" }, run?: (record: CallRecord) => void) {
    const path = name.startsWith("/") ? name : `/etcdserverpb.KV/${name}`;
    const call = {
      path,
      connection: this.peer,
      owner: null,
      state: this.caller,
      metadata: () => "",
    } as unknown as ObservedCall;
    this.#auditor.callStarted(call);
    this.#auditor.messageReceived(call.path, request.length, call, request, 0);
    run?.(call.audit as CallRecord);
    this.#auditor.callEnded(call, status.code, status.message);
  }
}

test("any key is read back from its line, and no line holds the value", () => {
  const fixture = new Fixture();
  const pieces = [
    "a",
    '"',
    "\\",
    "\n",
    "\0",
    "\x1b",
    "\x7f",
    "\xff",
    "\xc2\x9b",
    "\xe2\x80\xa8",
    "\xef\xbf\xbd",
    "\xef\xbb\xbf",
    "\xed\xa0\x80",
  ];
  for (const key of pieces.flatMap((a) => pieces.flatMap((b) => [a + b, `k${a}${b}k`]))) {
    const [line, ...others] = fixture.call("Put", PutRequest.encode({ key: bytes(key), value: bytes("secret") }));
    const found =
      line!.key === undefined ? Buffer.from(line!.key_base64 as string, "base64") : Buffer.from(line!.key as string);
    assert.deepEqual([found, others], [bytes(key), []]);
    assert.doesNotMatch(JSON.stringify(line), /secret/);
  }
});

test("the fast path writes the same line as the general one", () => {
  const fixture = new Fixture();
  const compare = (key: string, revision: number): void => {
    fixture.store.revision = revision;
    const fast = fixture.call("Put", PutRequest.encode({ key: bytes(key) }));
    fixture.trail.record({ ...WRITE, fields: { key: bytes(key) }, revision });
    assert.equal(JSON.stringify(fast), JSON.stringify(fixture.lines()));
  };
  for (const revision of [1, 9, 10, 999_999_999, 1e9, 2 ** 31 - 1, 2 ** 31, 2 ** 53 - 1, 11]) compare("k", revision);
  for (let length = 130; length > 0; length--) compare("~".repeat(length), 250 - length);
  for (let i = 0; i < 256 * 5; i++) {
    fixture.nowMs = 1.7e12 + 7 * (i >> 1);
    compare(`${" ".repeat(i % 5)}${String.fromCharCode(i / 5)}`.padEnd(5, "~"), i + 1);
  }
});

test("the lines of one turn keep their order, whichever path writes them, and every slot is released", () => {
  const fixture = new Fixture();
  for (let turn = 0; turn < sweep({ quick: 2, thorough: 4 }); turn++) {
    const expected: [string | null, string, number][] = [];
    for (let i = 0; i < 5000; i++) {
      // A key with a quote takes the general path.
      const key = `${i % 3001 === 5 ? '"' : ""}${turn}/${i}/`.padEnd(i % 127, "k");
      // Runs of one user have every length from 1 up. The last user's names are too long for the fast path.
      const user = i === 4990 ? "é".repeat(340) : "u".repeat(Math.floor(Math.sqrt(2 * i)) % 9);
      if (i === 4990) fixture.peer = { remote: { ...WRITE.remote, certificate: { name: user, serial: "01" } } };
      if (i === 4991) fixture.peer = { remote: WRITE.remote };
      fixture.caller = user === "" ? "nobody" : { user };
      expected.push([user === "" ? null : user, key, ++fixture.store.revision]);
      fixture.callInTurn("Put", PutRequest.encode({ key: bytes(key) }));
      fixture.callInTurn("Range", PutRequest.encode({ key: bytes(key) }));
    }
    assert.deepEqual(
      fixture.lines().map(({ user, key, revision }) => [user, key, revision]),
      expected,
    );
  }
  const request = PutRequest.encode({ key: bytes("k".repeat(126)) });
  for (let i = 0; i < 8192 - 32; i++) assert.ok(fixture.trail.slots.take(true, request, 0, request.length) >= 0);
});

test("each plain line has its own call's address, user and method, whichever of them changes", () => {
  const fixture = new Fixture("all");
  const peers = ["10.0.0.1", "10.0.0.2"].map((host) => ({ remote: remoteOf(host) }));
  const callers = [{ user: "alice" }, { user: "bob" }];
  const expected: string[][] = [];
  // Consecutive numbers of a Gray code differ in one bit. Each is used for a run of 150 calls.
  for (let i = 0; i < 8 * 150; i++) {
    const bits = Math.floor(i / 150) ^ Math.floor(i / 300);
    const method = bits & 4 ? "Range" : "Put";
    fixture.peer = peers[bits & 1]!;
    fixture.caller = callers[(bits >> 1) & 1];
    fixture.callInTurn(method, PutRequest.encode({ key: bytes(`k${i}`) }));
    expected.push([fixture.peer.remote.address, callers[(bits >> 1) & 1]!.user, `KV/${method}`, `k${i}`]);
  }
  assert.deepEqual(
    fixture.lines().map(({ address, user, method, key }) => [address, user, method, key]),
    expected,
  );
  assert.equal(fixture.trail.lineCount, expected.length);
});

test("a put's line has its lease, whatever the size of its value", () => {
  const fixture = new Fixture();
  for (const sizeBytes of [0, 7, 14, 21].flatMap((bits) => [2 ** bits - 1, 2 ** bits, 2 ** bits + 1])) {
    const put = { key: bytes("k"), value: Buffer.alloc(sizeBytes, 0x20) };
    const lines = [0n, 5n].flatMap((lease) => fixture.call("Put", PutRequest.encode({ ...put, lease })));
    assert.deepEqual(
      lines.map(({ lease }) => lease),
      [undefined, "5"],
    );
  }
});

test("a long key is truncated at a character, with its length", () => {
  const [line] = new Fixture().call("Put", PutRequest.encode({ key: Buffer.from(`a${"é".repeat(1000)}`) }));
  assert.deepEqual([line!.key, line!.key_length], [`a${"é".repeat(341)}`, 2001]);
  for (const character of ["x", '"', "\\", "\0", "é", "語", "😀"]) {
    for (let padding = 0; padding < 13; padding++) {
      const key = "a".repeat(padding) + character.repeat(1100);
      const [cut] = new Fixture().call("Put", PutRequest.encode({ key: Buffer.from(key) }));
      const shown = Buffer.from(cut!.key as string);
      assert.deepEqual([shown, cut!.key_length], [Buffer.from(key).subarray(0, shown.length), Buffer.byteLength(key)]);
      assert.ok(shown.length > 300);
    }
  }
});

test("a line fits Fluent Bit's buffer whatever its names and keys, and says what it leaves out", () => {
  const long = "\x01".repeat(1000);
  const fixture = new Fixture("none", false, long);
  const remote = { address: "[::1]:4000", certificate: { name: long, serial: "f".repeat(2000) } };
  const lineOf = (more: Partial<AuditEvent>): Line => {
    fixture.trail.record({ ...WRITE, remote, user: long, error: long, ...more });
    return fixture.lines()[0]!;
  };
  for (const key of [bytes(long), bytes("k".repeat(230)), bytes("\xff".repeat(5000))]) {
    const request = TxnRequest.encode({
      compare: [{ key }],
      success: Array(128).fill({ requestDeleteRange: { key, rangeEnd: key } }),
    });
    const { txn } = decodeTxnRequest(request, 0, request.length, DEPTH_IN_ENTRY, 1000);
    const line = lineOf({ fieldsText: new TxnSummary(txn, fixture.trail.reads).text(null) });
    const listed = (line.ops as Line[]).length;
    assert.ok(listed >= 4);
    assert.deepEqual([line.ops_omitted, line.writes_omitted], [129 - listed, 128 - listed]);
    assert.deepEqual([line.member_length, line.user_length, line.error_length], [1000, 1000, 1000]);
  }
  const list = lineOf({ fields: { urls: [long, ...Array(15).fill("u".repeat(1000))] } });
  assert.deepEqual([list.urls, list.urls_length], [Array(8).fill("u".repeat(1000)), 16]);
  const many = lineOf({ fields: Object.fromEntries(Array.from({ length: 20 }, (_, i) => [`f${i}`, long])) });
  assert.deepEqual([many.f0, typeof many.bytes_omitted, many.outcome], [undefined, "number", "ok"]);
});

test("any set of prefixes selects the reads that overlap one of them", () => {
  const words = ["\0", "a", "b", "\xff"].flatMap((a) => ["", "\0", "a", "\xff"].map((b) => a + b));
  for (let set = 1; set < 1 << words.length; set += 97) {
    const prefixes = words.filter((_, i) => set & (1 << i)).reverse();
    const reads = new ReadSelection(prefixes.map(bytes));
    for (const key of words) {
      for (const end of ["", ...words]) {
        const overlaps = prefixes.some((each) => key.startsWith(each) || (key < each && (end === "\0" || each < end)));
        assert.equal(reads.includes(bytes(key), bytes(end)), overlaps);
      }
    }
  }
});

test("a read is compared with at most 7 of 100 prefixes", () => {
  const touched = new Set<Uint8Array>();
  const prefixes = Array.from({ length: 100 }, (_, i) => {
    const prefix = bytes(`/p${i}/`);
    const get = (): number => touched.add(prefix) && prefix.byteLength;
    return Object.defineProperty(prefix, "length", { get });
  });
  const reads = new ReadSelection(prefixes);
  touched.clear();
  assert.ok(!reads.includes(bytes("/p50x"), bytes("")));
  assert.ok(touched.size > 0 && touched.size <= 7);
});

test("of two key fields, the line has the one that is written", () => {
  const request = Buffer.concat(["decoy", "real"].map((key) => PutRequest.encode({ key: bytes(key) })));
  assert.equal(new Fixture().call("Put", request)[0]!.key, "real");
});

test("a request that is truncated at any byte still gets one line", () => {
  const put = { key: bytes("k"), value: bytes("v"), lease: 5n };
  const malformed = { code: StatusCode.Internal, message: "grpc: error unmarshalling request: secret" };
  const requests = { Put: PutRequest.encode(put), Txn: TxnRequest.encode({ success: [{ requestPut: put }] }) };
  for (const [name, request] of Object.entries(requests)) {
    for (let end = 1; end < request.length; end++) {
      const lines = new Fixture().call(name, request.subarray(0, end), malformed);
      assert.deepEqual(
        lines.map(({ outcome, error }) => [outcome, error]),
        [["failed", "Internal"]],
      );
    }
  }
});

test("a write that timed out or was canceled has an unknown outcome, unless it was applied", () => {
  const put = PutRequest.encode({ key: bytes("k"), lease: 5n });
  const canceled = { code: StatusCode.Canceled, message: "" };
  const outcomeOf = (status: typeof canceled | (typeof ERRORS)["Timeout"], run?: (record: CallRecord) => void) =>
    new Fixture().call("Put", put, status, run)[0]!.outcome;
  for (const status of [canceled, ERRORS.Timeout, ERRORS.ContextDeadlineExceeded, ERRORS.Stopped])
    assert.equal(outcomeOf(status), "unknown");
  assert.equal(outcomeOf(ERRORS.NoSpace), "failed");
  assert.equal(outcomeOf(ERRORS.TooManyRequests), "denied");
  assert.equal(
    outcomeOf(canceled, (record) => record.executed(3)),
    "ok",
  );
});

test("an Unlock whose client hangs up while its token is being checked has a line with its user", () => {
  const fixture = new Fixture();
  fixture.auth.isEnabled = true;
  const inner = { isOpen: true } as ServerCall;
  let record!: CallRecord;
  const canceled = { code: StatusCode.Canceled, message: "" };
  const early = fixture.call("/v3lockpb.Lock/Unlock", UnlockRequest.encode({ key: bytes("k") }), canceled, (each) => {
    record = each;
    record.innerCallStarted(inner);
  });
  inner.state = { user: "alice" };
  record.innerCallEnded(inner, StatusCode.Ok, "");
  assert.deepEqual(
    [...early, ...fixture.lines()].map(({ user, outcome }) => [user, outcome]),
    [["alice", "unknown"]],
  );
});

test("a read is logged if it is denied, or if its range overlaps a prefix", () => {
  const range = RangeRequest.encode({ key: bytes("s/a") });
  assert.deepEqual(new Fixture().call("Range", range), []);
  assert.equal(new Fixture().call("Range", range, ERRORS.PermissionDenied)[0]!.key, "s/a");
  assert.equal(new Fixture([bytes("s/")]).call("Range", range).length, 1);
  const txn = TxnRequest.encode({ failure: [{ requestTxn: { compare: [{ key: bytes("s/a") }] } }] });
  assert.equal(new Fixture([bytes("s/")]).call("Txn", txn)[0]!.kind, "read");
  assert.deepEqual(new Fixture([bytes("t/")]).call("Txn", txn), []);
  const reads = new ReadSelection([bytes("s/"), bytes("\xff")]);
  const overlapping = [
    ["s/", ""],
    ["\0", "\0"],
    ["a", "s/\0"],
    ["a", "z"],
    ["s/z", "t"],
    ["\xff\xff", ""],
    ["t", "\0"],
  ];
  const apart = [
    ["s", ""],
    ["s0", ""],
    ["a", "s/"],
    ["s0", "z"],
  ];
  for (const [key, end] of overlapping) assert.ok(reads.includes(bytes(key!), bytes(end!)), `${key} ${end}`);
  for (const [key, end] of apart) assert.ok(!reads.includes(bytes(key!), bytes(end!)), `${key} ${end}`);
});

test("a transaction lists the branches that ran, and reads do not push out its writes", () => {
  const put = (key: string) => ({ requestPut: { key: bytes(key) } });
  const compare = Array.from({ length: OPS_MAX }, () => ({ key: bytes("c") }));
  const nested = { requestTxn: { success: [put("no")], failure: [put("inner")] } };
  const request = TxnRequest.encode({ compare, success: [put("outer"), nested], failure: [put("no")] });
  const result = {
    revision: 9,
    succeeded: true,
    responses: [{}, { responseTxn: { succeeded: false, responses: [{}] } }],
  };
  const [line] = new Fixture().call("Txn", request, undefined, (record) =>
    record.txnExecuted(result as unknown as TxnResult),
  );
  const ops = line!.ops as Line[];
  assert.deepEqual(
    ops.slice(0, 3).map(({ key }) => key),
    ["outer", "inner", "c"],
  );
  assert.deepEqual([ops.length, line!.ops_omitted, line!.succeeded, line!.revision], [OPS_MAX, 2, true, 9]);
});

test("a transaction keeps its own copy of its keys, and escapes only those that its line lists", (t) => {
  const stringify = t.mock.method(JSON, "stringify");
  const key = "\x7f".repeat(300);
  const request = TxnRequest.encode({
    success: Array(500).fill({ requestDeleteRange: { key: bytes(key), rangeEnd: bytes("z") } }),
  });
  const [line] = new Fixture().call("Txn", request, ERRORS.UserEmpty, () => request.fill(0));
  const ops = line!.ops as Line[];
  assert.deepEqual(ops[0], { op: "delete", key, range_end: "z", branch: "success" });
  assert.equal(stringify.mock.callCount(), ops.length + 1, "the first that does not fit is escaped too");
});

test("a flood of denials is counted, and hides neither writes nor another host's denials", () => {
  const fixture = new Fixture();
  for (let i = 0; i < 30_000; i++) fixture.trail.record(DENIAL);
  assert.ok(fixture.queue.backlogBytes < 3 * 1024 * 1024);
  fixture.trail.record(WRITE);
  fixture.trail.record({ ...DENIAL, remote: remoteOf("10.0.0.2") });
  fixture.nowMs += 1000;
  fixture.trail.summarize();
  const lines = fixture.lines();
  const [write, denial, summary] = lines.splice(-3);
  assert.deepEqual([write!.outcome, denial!.address], ["ok", "10.0.0.2:4000"]);
  assert.deepEqual(summary!.hosts, { "10.0.0.1": 30_000 - lines.length });
});

test("while auth is on, the lines of reads that need no login are limited like denials", () => {
  const fixture = new Fixture("all");
  while (fixture.trail.suppressedCount === 0) fixture.trail.record(DENIAL);
  fixture.lines();
  const check = () => fixture.call("/grpc.health.v1.Health/Check", bytes("")).length;
  assert.equal(check(), 1);
  fixture.auth.isEnabled = true;
  assert.equal(check(), 0);
});

test("a lagging output drops reads before writes, and the gap is recorded", () => {
  const { trail, queue } = new Fixture("all");
  const large = { fieldsText: `,"key":"${"k".repeat(25_000)}"` };
  for (let i = 0; i < 400; i++) trail.record({ ...WRITE, ...large, kind: "read" });
  const droppedReads = trail.droppedCount;
  for (let i = 0; i < 400; i++) trail.record({ ...WRITE, ...large });
  assert.equal(trail.droppedCount, droppedReads);
  for (let i = 0; i < 400; i++) trail.record({ ...WRITE, ...large });
  assert.ok(queue.backlogBytes < 17 * 1024 * 1024);
  for (const batch of queue.take()) queue.release(batch);
  trail.summarize();
  const { lines, changes } = JSON.parse(queue.bytes.toString("latin1", 0, queue.used));
  assert.deepEqual([lines, changes], [trail.droppedCount, trail.droppedCount - droppedReads]);
});

test("a required log refuses requests instead of dropping the lines of those in progress", () => {
  const { trail } = new Fixture("none", true);
  assert.ok(!trail.isRefusing);
  for (let i = 0; i < 800; i++) trail.record({ ...WRITE, fieldsText: `,"key":"${"k".repeat(25_000)}"` });
  assert.deepEqual([trail.isRefusing, trail.droppedCount], [true, 0]);
});

test("whatever the bytes of a put, its line has the key and lease that the service decodes", () => {
  const fixture = new Fixture();
  const fields = [
    "\x0a\x01a",
    "\x0a\x02bc",
    "\x0a\x00",
    "\x0a\x81\x00d",
    "\x12\x02\x0a\x00",
    "\x12\x83\x00\x0a\x01x",
    "\x18\x05",
    "\x20\x01",
    "\x8a\x00\x01e",
    "",
  ];
  const view = new PutView();
  for (const text of fields.flatMap((a) => fields.flatMap((b) => fields.map((c) => a + b + c)))) {
    view.decode(bytes(text), 0, text.length);
    const [line] = fixture.call("Put", bytes(text));
    assert.deepEqual(
      [line!.key, line!.lease],
      [text.slice(view.keyStart, view.keyEnd), view.lease === 0n ? undefined : "5"],
    );
  }
});
