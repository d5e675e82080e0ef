/** Tests that flags are parsed and listed as by Go's pflag library. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { UsageError } from "./errors.ts";
import type { Flag } from "./flags.ts";
import { flagUsages } from "./go-dialect.ts";
import { flagConsumedByNpmError } from "./npm-flags.ts";
import { readFlags } from "./parser.ts";

const FLAGS: readonly Flag[] = [
  { name: "data-dir", type: "string", default: "", help: "where" },
  { name: "force", type: "bool", default: "", help: "whether" },
  { name: "rev", type: "int", default: "0", help: "which" },
  { name: "bump", type: "uint", default: "0", help: "by how much" },
  { name: "timeout", type: "duration", default: "10s", help: "how long" },
  { name: "write-out", short: "w", type: "string", default: "simple", help: "how" },
];

test("long and short flags take inline or separate values, and may appear anywhere", () => {
  const written: [string[], string][] = [
    [["-w", "json", "a"], "json"],
    [["a", "-wjson"], "json"],
    [["-w=json", "a"], "json"],
    [["--write-out", "json", "a"], "json"],
    [["--write-out=json", "a"], "json"],
    [["a", "--write-out="], ""],
    [["a"], "simple"],
    [["--", "a"], "simple"],
  ];
  for (const [args, format] of written) {
    const { values, operands } = readFlags(FLAGS, args);
    assert.deepEqual([values.text("write-out"), operands], [format, ["a"]], args.join(" "));
  }
  assert.deepEqual(readFlags(FLAGS, ["--", "--force", "-w"]).operands, ["--force", "-w"]);
});

test("a repeated list flag accumulates its values", () => {
  const flags: readonly Flag[] = [{ name: "endpoints", type: "strings", default: "a", help: "where" }];
  const commandList = (...args: string[]): string => readFlags(flags, args).values.text("endpoints");
  assert.equal(commandList("--endpoints=b", "--endpoints", "c,d"), "b,c,d");
  assert.equal(commandList("--endpoints=b", "--endpoints="), "b");
  assert.equal(commandList(), "a");
});

test("a boolean flag takes a value only after an equals sign, and accepts Go's boolean literals", () => {
  assert.equal(readFlags(FLAGS, ["--force", "false"]).values.isTrue("force"), true);
  assert.equal(readFlags(FLAGS, ["--force=false"]).values.isTrue("force"), false);
  assert.equal(readFlags(FLAGS, ["--force=T"]).values.isTrue("force"), true);
  assert.equal(readFlags(FLAGS, []).values.isTrue("force"), false);
});

test("an invalid value is rejected with Go's error message", () => {
  const formatError: [string[], string][] = [
    [["--nope"], "unknown flag: --nope"],
    [["--nope=1"], "unknown flag: --nope"],
    [["-----BEGIN KEY-----"], "bad flag syntax: -----BEGIN KEY-----"],
    [["--=1"], "bad flag syntax: --=1"],
    [["-x"], "unknown shorthand flag: 'x' in -x"],
    [["--data-dir"], "flag needs an argument: --data-dir"],
    [["-w"], "flag needs an argument: 'w' in -w"],
    [["--rev", "x"], 'invalid argument "x" for "--rev" flag: strconv.ParseInt: parsing "x": invalid syntax'],
    [
      ["--rev=9223372036854775808"],
      'invalid argument "9223372036854775808" for "--rev" flag: strconv.ParseInt: parsing "9223372036854775808": value out of range',
    ],
    [["--bump=-1"], 'invalid argument "-1" for "--bump" flag: strconv.ParseUint: parsing "-1": invalid syntax'],
    [["--force=2"], 'invalid argument "2" for "--force" flag: strconv.ParseBool: parsing "2": invalid syntax'],
    [["--timeout=1"], 'invalid argument "1" for "--timeout" flag: time: missing unit in duration "1"'],
    [["--timeout=1m5x"], 'invalid argument "1m5x" for "--timeout" flag: time: unknown unit "x" in duration "1m5x"'],
    [["--timeout=x"], 'invalid argument "x" for "--timeout" flag: time: invalid duration "x"'],
  ];
  for (const [args, message] of formatError) {
    assert.throws(
      () => readFlags(FLAGS, args),
      (error) => error instanceof UsageError && error.message === message,
      args.join(" "),
    );
  }
  assert.equal(readFlags(FLAGS, ["--rev=-5", "--timeout=1h30m"]).values.integer("rev"), -5n);
});

test("the flag list is sorted by name and shows defaults", () => {
  assert.equal(
    flagUsages(FLAGS),
    [
      "      --bump uint          by how much",
      "      --data-dir string    where",
      "      --force              whether",
      "      --rev int            which",
      "      --timeout duration   how long (default 10s)",
      '  -w, --write-out string   how (default "simple")',
      "",
    ].join("\n"),
  );
});

const script = { npm_package_name: "quorate", npm_lifecycle_event: "quorate" };

test("a flag that npm consumed is reported, with the correct command line", () => {
  assert.equal(
    flagConsumedByNpmError(["members", "base-port"], { ...script, npm_config_base_port: "7000" }),
    'npm consumed --base-port: write -- before the arguments, as in "npm run quorate -- ... --base-port"',
  );
});

test("npm's own settings, and the scripts of other projects, are not mistaken for consumed flags", () => {
  assert.equal(flagConsumedByNpmError(["key", "members"], { ...script, npm_config_key: "pem" }), null);
  assert.equal(flagConsumedByNpmError(["prefix"], { ...script, npm_config_prefix: "/usr" }), null);
  const other = { npm_package_name: "shop", npm_lifecycle_event: "start", npm_config_members: "5" };
  assert.equal(flagConsumedByNpmError(["members"], other), null);
  assert.equal(flagConsumedByNpmError(["members"], { npm_config_members: "5" }), null);
});
