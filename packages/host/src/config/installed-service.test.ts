import assert from "node:assert/strict";
import { it } from "node:test";
import { INSTALLED, serviceAdvice } from "./installed-service.ts";
import { parseArguments } from "./read-config.ts";

const ABSENT = `${import.meta.dirname}/absent.etcd`;

/** Returns the words that the advice appends to the service's settings, or null if the member may start. */
function advised(args: readonly string[], directory = ABSENT, file: string | null = null): string | null {
  const settings = parseArguments(args);
  const advice = serviceAdvice({ settings, file, origins: new Map() }, settings.get("data-dir") ?? directory);
  return advice && /printf \S+ (.*) \| sudo tee/.exec(advice)![1]!;
}

it("each kind of printed start command is turned into the service's variables", () => {
  assert.equal(advised(["--join", "q1-x", "--observer"]), "ETCD_JOIN=q1-x ETCD_OBSERVER=true");
  assert.equal(advised(["--initial-cluster-state=existing"]), "ETCD_INITIAL_CLUSTER_STATE=existing");
  assert.equal(advised(["--data-dir", INSTALLED]), `ETCD_DATA_DIR=${INSTALLED}`);
  assert.equal(
    advised(["--address=a", "--data-dir", INSTALLED]),
    `ETCD_JOIN= ETCD_ADDRESS=a ETCD_DATA_DIR=${INSTALLED}`,
  );
});

it("a value is quoted for both the shell and systemd", () => {
  assert.equal(advised(["--join", String.raw`a 'b' "c" \d`]), String.raw`'ETCD_JOIN="a '\''b'\'' \"c\" \\d"'`);
});

it("a trial, a first member, one with data or a directory of its own, and a forced start stay outside the service", () => {
  assert.equal(advised([]), null);
  assert.equal(advised(["--address=10.0.0.1"]), null);
  assert.equal(advised(["--join=q1-x"], import.meta.dirname), null);
  assert.equal(advised(["--join=q1-x", "--data-dir", ABSENT]), null);
  assert.equal(advised(["--data-dir", INSTALLED, "--force-new-cluster"]), null);
  assert.equal(advised(["--data-dir", INSTALLED], ABSENT, "quorate.yaml"), null);
});
