/**
 * Calls Quorate's own gRPC services as a program in another language would: through @grpc/grpc-js, with paths and
 * codecs that come from proto/ alone.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fromBinary, fromJson, type JsonObject, toBinary, toJson } from "@bufbuild/protobuf";
import { Client, credentials } from "@grpc/grpc-js";
import { registry } from "../packages/api/src/testing/reference-codec.ts";
import { ServerProcess } from "./harness/processes.ts";

test("a client built from the .proto files can call every method of Quorate's own services", async (t) => {
  const member = await ServerProcess.quorate();
  const client = new Client(member.endpoint, credentials.createInsecure(), { "grpc.enable_http_proxy": 0 });
  t.after(() => {
    client.close();
    return member.dispose();
  });
  const uncalled = new Set(
    [...registry].flatMap((type) =>
      type.kind === "service" && type.typeName.startsWith("quorate.") ? type.methods : [],
    ),
  );

  /** Calls a unary method. The request and the response are in protobuf's JSON form. */
  function call(service: string, name: string, request: JsonObject = {}): Promise<JsonObject> {
    const method = registry.getService(service)?.methods.find((each) => each.name === name);
    assert.ok(method !== undefined, `proto/ has no method ${service}.${name}`);
    uncalled.delete(method);
    const { input, output } = method;
    return new Promise((resolve, reject) => {
      client.makeUnaryRequest(
        `/${service}/${name}`,
        (json: JsonObject) => Buffer.from(toBinary(input, fromJson(input, json))),
        (bytes) => toJson(output, fromBinary(output, bytes), { alwaysEmitImplicit: true }) as JsonObject,
        request,
        (error, response) => (error === null ? resolve(response!) : reject(error)),
      );
    });
  }

  const key = btoa("/app/config");
  for (const value of ["one", "two"]) await call("etcdserverpb.KV", "Put", { key, value: btoa(value) });

  assert.partialDeepStrictEqual(await call("quorate.History", "Stamps", { revisions: [2] }), {
    stamps: [{ revision: "2", request: "put", address: "127.0.0.1" }],
  });
  assert.partialDeepStrictEqual(await call("quorate.History", "Moment", { timeMs: Date.now() + 60_000 }), {
    revisionBefore: "3",
  });
  assert.partialDeepStrictEqual(await call("quorate.History", "Versions", { key, limit: 1 }), {
    versions: [{ modRevision: "3", version: "2" }],
    more: true,
  });

  const report = await call("quorate.Diagnosis", "Report");
  assert.equal(report.isWhole, true);
  assert.equal(typeof JSON.parse(report.json as string), "object");
  assert.partialDeepStrictEqual(await call("quorate.Diagnosis", "DismissUnmerged", { clusterId: "1", revision: 1 }), {
    header: { revision: "3" },
  });

  assert.ok(Number((await call("quorate.Space", "SpaceUsage")).liveBytes) > 0);
  assert.partialDeepStrictEqual(await call("quorate.Space", "SpaceByPrefix", { prefix: btoa("/app/") }), {
    total: { keyCount: "1" },
  });
  assert.partialDeepStrictEqual(await call("quorate.Traffic", "Top", { lastMs: 60_000 }), {
    methods: [{ method: "Put", calls: "2" }],
  });
  assert.partialDeepStrictEqual(await call("quorate.Limits", "Holdings"), { header: { revision: "3" }, holdings: [] });
  assert.partialDeepStrictEqual(await call("quorate.Backups", "BackupList"), {
    header: { revision: "3" },
    place: "",
    problem: "",
  });
  // This member has no built-in CA. tests/revoke-command.test.ts calls one that has.
  for (const name of ["CertificateList", "CertificateRevoke"])
    await assert.rejects(call("quorate.Certificates", name), /FAILED_PRECONDITION: .*--client-crl-file/);
  await assert.rejects(
    call("quorate.Witness", "WitnessSet", { location: "/mnt/witness" }),
    /needs 2 or 4 voting members/,
  );
  assert.equal((await call("quorate.Witness", "WitnessRemove")).isChanged, false);
  assert.deepEqual([...uncalled].map(String), []);
});
