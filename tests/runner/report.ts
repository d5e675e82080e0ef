/**
 * Prints a run of tests: a line for each job as it ends, the failures with a command that repeats each, the reasons for which tests
 * were skipped, and at last the counts of Node's runner, summed over all jobs.
 */
import { relative } from "node:path";
import { Readable } from "node:stream";
import { text as textOf } from "node:stream/consumers";
import { spec, type TestEvent } from "node:test/reporters";
import { inspect } from "node:util";
import { isShared, type JobResult } from "./jobs.ts";

export interface ReportOptions {
  /** Whether to list every test, and what tests print. */
  readonly isVerbose: boolean;
  /** Whether to list the files of a shared process and the tests that took more than half a second. */
  readonly hasTimes: boolean;
  /** The flags of this run that the repetition of a failure needs. */
  readonly repeatFlags: readonly string[];
}

type Failure = Extract<TestEvent, { type: "test:fail" }>["data"];

/** A line at the end of a run, such as "pass 12". */
const COUNT = /^(\w+) ([\d.]+)$/;
const SLOW_MS = 500;
/** How much a failed job's own output is shown. */
const OUTPUT_CHARACTERS_SHOWN = 8000;

export class Report {
  readonly #options: ReportOptions;
  readonly #counts = new Map<string, number>();
  readonly #names: string[] = [];
  readonly #skipCounts = new Map<string, number>();
  /** A line for each failure, with the command that repeats it. */
  readonly #repeats: string[] = [];

  constructor(options: ReportOptions) {
    this.#options = options;
  }

  get hasFailed(): boolean {
    return this.#repeats.length > 0;
  }

  /** Whether a test or suite with this text in its name has run or was skipped. */
  hasTestNamed(text: string): boolean {
    return this.#names.some((name) => name.includes(text));
  }

  /** Prints the result of a job. */
  async add(result: JobResult): Promise<void> {
    const { job, events, seconds, cpuSeconds } = result;
    const counts = new Map(events.flatMap(countOf));
    const failures = failuresOf(events);
    // Node counts no failure for a suite that fails by itself, as that of a file that does not load.
    if (failures.length > 0 && !counts.get("fail") && !counts.get("cancelled")) counts.set("fail", failures.length);
    for (const [name, count] of counts) this.#counts.set(name, (this.#counts.get(name) ?? 0) + count);
    const lines: string[] = [];
    if (this.#options.isVerbose) lines.push(await listOfTests(events));
    const skipped = counts.get("skipped") ? `, ${counts.get("skipped")} skipped` : "";
    const cpu = Number.isNaN(cpuSeconds) ? "" : `, ${cpuSeconds.toFixed(1)} s of CPU`;
    const mark = failures.length === 0 && result.isComplete ? "✔" : "✖";
    lines.push(`${mark} ${job.name} (${counts.get("pass")} passed${skipped}; ${seconds.toFixed(1)} s${cpu})`);
    for (const { type, data } of events) {
      if (type !== "test:pass" && type !== "test:fail") continue;
      this.#names.push(data.name);
      if (data.skip) this.#skipCounts.set(`${data.skip}`, (this.#skipCounts.get(`${data.skip}`) ?? 0) + 1);
      const { duration_ms: ms } = data.details;
      if (this.#options.hasTimes && ms > SLOW_MS)
        lines.push(`${"  ".repeat(data.nesting)}${(ms / 1000).toFixed(1).padStart(7)} s ${data.name}`);
    }
    for (const { failure, names } of failures) lines.push(this.#describe(result, failure, names));
    if (failures.length === 0 && !result.isComplete) {
      this.#counts.set("fail", this.#counts.get("fail")! + 1);
      this.#repeats.push(`✖ ${job.name} exited before its tests had ended\n    ${this.#commandOf(job.name)}`);
    }
    if (mark === "✖" && !this.#options.isVerbose) lines.push(outputOf(events));
    process.stdout.write(`${lines.filter(Boolean).join("\n")}\n`);
  }

  /** Prints the end of the run. */
  finish(): void {
    this.#counts.set("duration_ms", performance.now());
    const lines = [
      ...[...this.#skipCounts].map(([reason, count]) => `﹣ ${count} skipped: ${reason}`),
      ...this.#repeats,
      ...[...this.#counts].map(([name, count]) => `ℹ ${name} ${Math.round(count)}`),
    ];
    process.stdout.write(`${lines.join("\n")}\n`);
  }

  #commandOf(selection: string): string {
    return ["npm test --", ...this.#options.repeatFlags, selection].join(" ");
  }

  /** `names`: those of the enclosing suites and tests, and then the failed test's own. */
  #describe({ job, events }: JobResult, { file, line, details }: Failure, names: readonly string[]): string {
    // A shared process wraps each file in a suite of the file's name.
    const [path, ...inner] = job.files.includes(names[0]!) ? names : [job.files[0]!, ...names];
    const isWholeJob = isShared(job) && !job.files.includes(names[0]!);
    // A test inside a suite can be selected, but not one inside another test.
    const isSuite = (name: string): boolean =>
      events.some(({ type, data }) => type === "test:fail" && data.name === name && data.details.type === "suite");
    const selectable = inner.find((name) => !isSuite(name)) ?? inner.at(-1);
    const pattern = selectable === undefined || isWholeJob ? "" : ` --name ${quoted(selectable)}`;
    const command = this.#commandOf(`${isWholeJob ? job.name : path}${pattern}`);
    const title = `✖ ${isWholeJob ? job.name : [path, ...inner].join(" › ")}`;
    this.#repeats.push(`${title}\n    ${command}`);
    const place = file === undefined ? "" : `at ${relative(".", file)}:${line}\n`;
    const error = inspect(details.error.cause ?? details.error, { depth: 6, maxStringLength: null });
    const inOrder = pattern === "" ? "" : `\nIf it needs the tests before it: ${this.#commandOf(path!)}`;
    return `\n${title}\n${`${place}${error}\nRepeat it with: ${command}${inOrder}`.replaceAll(/^/gm, "  ")}\n`;
  }
}

function countOf(event: TestEvent): [string, number][] {
  if (event.type !== "test:diagnostic" || event.data.file !== undefined) return [];
  const [, name, count] = COUNT.exec(event.data.message) ?? [];
  return name === undefined ? [] : [[name, Number(count)]];
}

/** Leaves out suites and tests that failed only because one inside them did. */
function failuresOf(events: readonly TestEvent[]): { failure: Failure; names: string[] }[] {
  const names: string[] = [];
  const all = events.flatMap(({ type, data }) => {
    if (type === "test:start") names.splice(data.nesting, names.length, data.name);
    if (type !== "test:fail" || data.todo) return [];
    return [{ failure: data, names: [...names.slice(0, data.nesting), data.name] }];
  });
  const own = all.filter(({ failure }) => Reflect.get(failure.details.error, "failureType") !== "subtestsFailed");
  return own.length > 0 ? own : all;
}

/** Returns the end of what the job has printed, and the runner's remarks, such as one on an error after a test's end. */
function outputOf(events: readonly TestEvent[]): string {
  const texts = events.map((event) => {
    if (event.type === "test:stdout" || event.type === "test:stderr") return event.data.message;
    return event.type === "test:diagnostic" && countOf(event).length === 0 ? `ℹ ${event.data.message}\n` : "";
  });
  return texts.join("").slice(-OUTPUT_CHARACTERS_SHOWN).trimEnd();
}

async function listOfTests(events: readonly TestEvent[]): Promise<string> {
  const listed = events.filter((event) => countOf(event).length === 0);
  const text = await textOf(Readable.from(listed).compose(spec));
  // The failures are described afterwards.
  return text.split(/^.*✖ failing tests:/m)[0]!.trimEnd();
}

function quoted(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}
