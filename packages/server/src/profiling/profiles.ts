/**
 * Creates the CPU and heap profiles of --enable-pprof, in the format of `go tool pprof`. V8 collects both, through a
 * node:inspector session, which opens no port and is loaded only here.
 *
 * The profiles cover only the main thread and the JavaScript heap, not buffers or the database's pages.
 */
import type { HeapProfiler, Profiler, Runtime, Session } from "node:inspector";
import { gzipSync } from "node:zlib";
import type { Clock, Timers } from "@quorate/platform";
import { Writer } from "@quorate/protobuf";

export class Profiles {
  readonly #timers: Timers;
  readonly #clock: Clock;
  /**
   * The inspector session that samples heap allocations. It runs from startup, so that a heap profile includes memory
   * that was allocated long ago.
   */
  readonly #heap: Session;
  #isTiming = false;

  constructor(timers: Timers, clock: Clock) {
    this.#timers = timers;
    this.#clock = clock;
    this.#heap = openSession();
    this.#heap.post("HeapProfiler.startSampling", { samplingInterval: HEAP_PERIOD_BYTES });
  }

  /**
   * Records a CPU profile for `seconds` and passes the pprof file to `done`. Returns false, without calling `done`, if
   * a CPU profile is already running.
   */
  cpu(seconds: number, done: (file: Uint8Array) => void): boolean {
    if (this.#isTiming) return false;
    this.#isTiming = true;
    const session = openSession();
    const wallMs = this.#clock.wallMs();
    session.post("Profiler.enable");
    session.post("Profiler.setSamplingInterval", { interval: CPU_PERIOD_US });
    session.post("Profiler.start");
    this.#timers.after(seconds * 1000, () => {
      session.post("Profiler.stop", (error, result) => {
        session.disconnect();
        this.#isTiming = false;
        if (error !== null) throw error;
        done(pprofFile(cpuProfile(result.profile, wallMs)));
      });
    });
    return true;
  }

  /** Collects garbage and synchronously passes a heap profile in pprof format to `done`. */
  heap(done: (file: Uint8Array) => void): void {
    const wallMs = this.#clock.wallMs();
    this.#heap.post("HeapProfiler.getSamplingProfile", (error, result) => {
      if (error !== null) throw error;
      done(pprofFile(heapProfile(result.profile, wallMs)));
    });
  }
}

function openSession(): Session {
  const { Session } = process.getBuiltinModule("node:inspector");
  const session = new Session();
  session.connect();
  return session;
}

/** The CPU is sampled a hundred times a second, as in Go. */
const CPU_PERIOD_US = 10_000;
/** On average, one allocation is sampled per this many allocated bytes, as in Go. */
const HEAP_PERIOD_BYTES: number = 512 * 1024;

const CPU_TIME: Measure = { type: "cpu", unit: "nanoseconds" };
const SPACE_IN_USE: Measure = { type: "inuse_space", unit: "bytes" };

/**
 * Converts a V8 CPU profile, which is a call tree, to pprof's form, where each sample has its own stack. `wallMs` is
 * the Unix time at which the profile started.
 */
export function cpuProfile(profile: Profiler.Profile, wallMs: number): Profile {
  const { nodes, samples = [], timeDeltas = [] } = profile;
  const microseconds = new Map<number, number>();
  // Attribute the time until the next sample to this sample.
  samples.forEach((id, i) => {
    microseconds.set(id, (microseconds.get(id) ?? 0) + Math.max(0, timeDeltas[i + 1] ?? 0));
  });
  const callers = new Map(nodes.flatMap(({ id, children = [] }) => children.map((child) => [child, id] as const)));
  const frames = new Map<number, Frame | null>();
  // In `nodes`, a caller comes before the functions that it calls.
  for (const { id, callFrame } of nodes) frames.set(id, frameOf(callFrame, frames.get(callers.get(id) ?? 0) ?? null));
  const found: Sample[] = [];
  for (const { id, callFrame } of nodes) {
    const time = microseconds.get(id) ?? 0;
    const innermost = frames.get(id) ?? null;
    if (time > 0 && innermost !== null && callFrame.functionName !== "(idle)") {
      found.push({ innermost, value: time * 1000 });
    }
  }
  const durationMs = (profile.endTime - profile.startTime) / 1000;
  return { measure: CPU_TIME, samples: found, period: CPU_PERIOD_US * 1000, wallMs, durationMs };
}

export function heapProfile(profile: HeapProfiler.SamplingHeapProfile, wallMs: number): Profile {
  const found: Sample[] = [];
  const visit = (node: HeapProfiler.SamplingHeapProfileNode, caller: Frame | null): void => {
    const innermost = frameOf(node.callFrame, caller);
    if (node.selfSize > 0 && innermost !== null) found.push({ innermost, value: Math.round(node.selfSize) });
    for (const each of node.children) visit(each, innermost);
  };
  visit(profile.head, null);
  return { measure: SPACE_IN_USE, samples: found, period: HEAP_PERIOD_BYTES, wallMs, durationMs: 0 };
}

/** Converts a V8 call frame. Returns null for V8's root node, which is not a function. */
function frameOf({ functionName, url, lineNumber }: Runtime.CallFrame, caller: Frame | null): Frame | null {
  if (functionName === "(root)") return null;
  const file = url.replace(/^file:\/\//, "");
  return { name: functionName || "(anonymous)", file, line: lineNumber + 1, caller };
}

/** What a profile counts, and in which unit, such as `cpu` in `nanoseconds`. */
interface Measure {
  readonly type: string;
  readonly unit: string;
}

/** A function on the stack, and its caller. */
export interface Frame {
  readonly name: string;
  readonly file: string;
  /** The 1-based line where the function starts, or 0 if unknown. */
  readonly line: number;
  /** The calling frame, or null for the outermost function. */
  readonly caller: Frame | null;
}

interface Sample {
  readonly innermost: Frame;
  /** In the unit of the profile's measure. */
  readonly value: number;
}

export interface Profile {
  readonly measure: Measure;
  readonly samples: readonly Sample[];
  /** The sampling period, in the unit of `measure`. */
  readonly period: number;
  readonly wallMs: number;
  /** The profile's duration, or 0 for a point-in-time profile. */
  readonly durationMs: number;
}

/** The protobuf tags of pprof's messages: the field number << 3, plus 2 for a length-delimited field. */
const PROFILE = {
  measure: 0x0a,
  sample: 0x12,
  location: 0x22,
  function: 0x2a,
  text: 0x32,
  timeNanos: 0x48,
  durationNanos: 0x50,
  periodMeasure: 0x5a,
  period: 0x60,
} as const;
const MEASURE = { type: 0x08, unit: 0x10 } as const;
const SAMPLE = { locations: 0x0a, values: 0x12 } as const;
const LOCATION = { id: 0x08, line: 0x22 } as const;
const LINE = { function: 0x08, number: 0x10 } as const;
const FUNCTION = { id: 0x08, name: 0x10, systemName: 0x18, file: 0x20, firstLine: 0x28 } as const;

/**
 * Encodes a profile in pprof's format: a gzipped protobuf `Profile` message with a string table, and samples that list
 * their stack locations, innermost first. Function names are included, so pprof needs no symbols.
 */
export function pprofFile(profile: Profile): Uint8Array {
  return gzipSync(new ProfileWriter().write(profile));
}

class ProfileWriter {
  readonly #out = new Writer(64 * 1024);
  readonly #texts = new Map<string, number>([["", 0]]);
  /** The location IDs by function name, file and line. Each location has its own function record, with the same ID. */
  readonly #locations = new Map<string, number>();

  write(profile: Profile): Uint8Array {
    const out = this.#out;
    this.#measure(PROFILE.measure, profile.measure);
    for (const each of profile.samples) this.#sample(each);
    this.#nanoseconds(PROFILE.timeNanos, profile.wallMs);
    this.#nanoseconds(PROFILE.durationNanos, profile.durationMs);
    this.#measure(PROFILE.periodMeasure, profile.measure);
    this.#number(PROFILE.period, profile.period);
    for (const text of this.#texts.keys()) out.stringField(PROFILE.text, text);
    return out.bytes();
  }

  #sample({ innermost, value }: Sample): void {
    const locations: number[] = [];
    for (let frame: Frame | null = innermost; frame !== null; frame = frame.caller) {
      locations.push(this.#locationOf(frame));
    }
    const out = this.#out;
    const start = out.begin(PROFILE.sample);
    this.#numbers(SAMPLE.locations, locations);
    this.#numbers(SAMPLE.values, [value]);
    out.finish(start);
  }

  /** Returns the ID of a frame's location, writing the location and its function on first use. */
  #locationOf({ name, file, line }: Frame): number {
    const key = `${name}\0${file}\0${line}`;
    const known = this.#locations.get(key);
    if (known !== undefined) return known;
    const id = this.#locations.size + 1;
    this.#locations.set(key, id);
    const out = this.#out;
    const location = out.begin(PROFILE.location);
    this.#number(LOCATION.id, id);
    const lineStart = out.begin(LOCATION.line);
    this.#number(LINE.function, id);
    this.#number(LINE.number, line);
    out.finish(lineStart);
    out.finish(location);
    const start = out.begin(PROFILE.function);
    this.#number(FUNCTION.id, id);
    this.#number(FUNCTION.name, this.#textOf(name));
    this.#number(FUNCTION.systemName, this.#textOf(name));
    this.#number(FUNCTION.file, this.#textOf(file));
    this.#number(FUNCTION.firstLine, line);
    out.finish(start);
    return id;
  }

  #measure(tag: number, { type, unit }: Measure): void {
    const start = this.#out.begin(tag);
    this.#number(MEASURE.type, this.#textOf(type));
    this.#number(MEASURE.unit, this.#textOf(unit));
    this.#out.finish(start);
  }

  #textOf(text: string): number {
    if (!this.#texts.has(text)) this.#texts.set(text, this.#texts.size);
    return this.#texts.get(text)!;
  }

  #number(tag: number, value: number): void {
    this.#out.byte(tag);
    this.#out.varint(value);
  }

  /**
   * Writes a time field in nanoseconds. It uses a bigint, because a number cannot hold the nanoseconds since 1970
   * exactly.
   */
  #nanoseconds(tag: number, ms: number): void {
    this.#out.byte(tag);
    this.#out.varintBig(BigInt(Math.round(ms)) * 1_000_000n);
  }

  #numbers(tag: number, values: readonly number[]): void {
    const start = this.#out.begin(tag);
    for (const value of values) this.#out.varint(value);
    this.#out.finish(start);
  }
}
