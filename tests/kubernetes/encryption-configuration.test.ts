/** The real API server accepts each of the files with which our reader of an EncryptionConfiguration is tested. */
import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { freePort } from "@quorate/local-cluster/free-ports";
import { ACCEPTED_CONFIGURATIONS } from "../../packages/cli/src/object-decoding/testing/encryption-configurations.ts";
import { RunningCommand } from "../harness/processes.ts";
import { pathOf, without } from "../harness/programs.ts";

/** The API server looks for this file after it has loaded the configuration, and exits before it needs a store. */
const ABSENT_TOKENS = "absent-tokens.csv";

describe("kube-apiserver", { skip: without("kube-apiserver") }, () => {
  let directory: string;
  before(() => {
    directory = mkdtempSync(join(tmpdir(), "quorate-encryption-"));
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    writeFileSync(join(directory, "accounts.key"), privateKey.export({ type: "sec1", format: "pem" }));
  });
  after(() => rmSync(directory, { recursive: true }));

  /** Resolves with the API server's log from its fatal error on. */
  async function failureWith(configuration: string | Buffer): Promise<string> {
    writeFileSync(join(directory, "encryption.yaml"), configuration);
    const flags = [
      "--encryption-provider-config=encryption.yaml",
      `--token-auth-file=${ABSENT_TOKENS}`,
      `--etcd-servers=unix://${directory}/absent.sock`,
      "--bind-address=127.0.0.1",
      "--advertise-address=192.0.2.1",
      `--secure-port=${await freePort()}`,
      "--cert-dir=.",
      "--service-account-issuer=https://kubernetes.default.svc",
      "--service-account-key-file=accounts.key",
      "--service-account-signing-key-file=accounts.key",
      "--service-cluster-ip-range=10.96.0.0/16",
    ];
    const { stderr } = await new RunningCommand(pathOf("kube-apiserver"), flags, { cwd: directory }).end();
    return stderr.slice(stderr.indexOf('"command failed"'));
  }

  test("rejects another kind before it looks for the tokens", async () => {
    assert.match(await failureWith("apiVersion: v1\nkind: Pod\n"), /error decoding encryption provider configuration/);
  });

  for (const [form, text] of Object.entries(ACCEPTED_CONFIGURATIONS)) {
    test(`accepts ${form}`, async () => {
      assert.match(await failureWith(text), new RegExp(`open ${ABSENT_TOKENS}`));
    });
  }
});
