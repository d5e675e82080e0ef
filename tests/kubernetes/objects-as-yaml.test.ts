/** `quorate get -w yaml` and `get --from`, with the fixtures that Kubernetes keeps of each built-in kind. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { after, before, describe, test } from "node:test";
import * as messages from "@quorate/api/messages";
import { decodeMessage } from "@quorate/kubernetes/decoding/protobuf";
import { enveloped, field, storedSecret, withAesCbc } from "@quorate/kubernetes/decoding/testing/stored-objects";
import { trickyValue } from "@quorate/kubernetes/decoding/testing/tricky-values";
import { bytesAt, splitFields } from "@quorate/kubernetes/decoding/wire";
import { yamlOf } from "@quorate/kubernetes/decoding/yaml";
import { parse, parseAllDocuments } from "yaml";
import { derivedTable } from "../../packages/kubernetes/schema/derive.ts";
import { FuzzRandom } from "../../packages/platform/src/testing/fuzz-random.ts";
import { CTL_TIMEOUTS, MAIN, runQuorate, ServerProcess } from "../harness/processes.ts";
import { pathOf, without } from "../harness/programs.ts";
import { Calls } from "../harness/rpc.ts";
import { goModuleDirectory, KUBERNETES_MODULE_VERSION } from "../programs/table.ts";

const MODULES = [
  "k8s.io/api",
  "k8s.io/apimachinery",
  "k8s.io/apiextensions-api",
  "k8s.io/apiextensions-apiserver",
  "k8s.io/kube-aggregator",
];
const missing = MODULES.find((module) => !existsSync(goModuleDirectory(module)));
const withoutModules =
  missing !== undefined && `the source of ${missing} ${KUBERNETES_MODULE_VERSION} is not installed`;

const SECRET_KEY = "/registry/secrets/shop/db";
const SECRET_YAML = `apiVersion: v1
data:
  password: aHVudGVyMg==
kind: Secret
metadata:
  annotations:
    kubectl.kubernetes.io/last-applied-configuration: '{"kind":"Secret","stringData":{"password":"hunter2"}}'
  managedFields:
  - fieldsV1:
      f:data:
        f:password: {}
    manager: kubectl
    operation: Update
  name: db
  namespace: shop
  resourceVersion: "REVISION"
type: Opaque
`;

const directory = mkdtempSync(join(tmpdir(), "quorate-objects-"));
after(() => rmSync(directory, { recursive: true, force: true }));

async function ok(...words: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await runQuorate(words);
  assert.equal(code, 0, stdout + stderr);
  return stdout;
}

/** Resolves with the revision. */
async function put(calls: Calls, key: string, value: Uint8Array | string): Promise<number> {
  const request = { key: Buffer.from(key), value: Buffer.from(value) };
  return (await calls.unary("etcdserverpb.KV/Put", messages.PutRequest, messages.PutResponse, request)).header!
    .revision;
}

describe("get -w yaml", () => {
  let server: ServerProcess;
  let calls: Calls;
  before(async () => {
    server = await ServerProcess.quorate({ flags: ["--unsafe-no-fsync"] });
    calls = new Calls(server.ports.client);
  });
  after(async () => {
    calls.close();
    await server.dispose();
  });
  const get = (...words: string[]): Promise<string> =>
    ok("get", "-w", "yaml", `--endpoints=${server.endpoint}`, ...words);

  test("prints every fixture of Kubernetes' modules as its JSON", { skip: withoutModules }, async (t) => {
    const files = MODULES.flatMap((module) => globSync(join(goModuleDirectory(module), "**/testdata/HEAD/*.pb")));
    assert.ok(files.length > 150);
    for (const [i, file] of files.entries()) await put(calls, `/fixtures/${1000 + i}`, readFileSync(file));
    const documents = (await get("--prefix", "/fixtures/")).split(/^---\n/m);
    assert.equal(documents.length, files.length);
    for (const [i, file] of files.entries()) {
      const beside = (ending: string): string => readFileSync(file.replace(/pb$/, ending), "utf8");
      if (file.endsWith(".WatchEvent.pb")) {
        // It is never stored, and its envelope names no kind, so a reader must know its type.
        const raw = bytesAt(splitFields(readFileSync(file).subarray("k8s\0".length)), 2);
        documents[i] = yamlOf(decodeMessage("meta/v1.WatchEvent", raw, { path: "", depth: 0, unknownFields: [] }));
      }
      // The same text as Kubernetes' own YAML needs no parsing, which is slow.
      if (documents[i] === beside("yaml")) continue;
      assert.deepEqual(parse(documents[i]!), JSON.parse(beside("json")), basename(file));
      t.diagnostic(`${basename(file)} is laid out differently`);
    }
    t.diagnostic(`${files.length} fixtures`);
  });

  test("prints an object as kubectl does, and any other value with its key and the reason", async () => {
    const revision = await put(calls, SECRET_KEY, storedSecret("hunter2"));
    assert.equal(await get(SECRET_KEY), SECRET_YAML.replace("REVISION", `${revision}`));
    await put(calls, "/mixed/1", "\x1b[2Jtext");
    await put(calls, "/mixed/2", Uint8Array.of(0xff));
    await put(calls, "/mixed/3", "k8s\0\x0a");
    await put(calls, "/mixed/4", enveloped("b/v1", "New", field(1, field(1, "a")), field(2, "x")));
    const [text, bytes, corrupt, unknown] = parseAllDocuments(await get("--prefix", "/mixed/")).map((each) =>
      each.toJS(),
    );
    assert.deepEqual(text, { key: "/mixed/1", value: "\x1b[2Jtext" });
    assert.deepEqual(bytes, { key: "/mixed/2", valueBase64: "/w==" });
    assert.deepEqual(corrupt, { key: "/mixed/3", unknown: "a number in its protobuf does not end", value: "k8s\0\n" });
    assert.match(unknown.unknown, /no built-in kind "New"/);
    assert.deepEqual(unknown.value, {
      apiVersion: "b/v1",
      kind: "New",
      metadata: { name: "a" },
      "unknown field 2": "x",
    });
  });

  test("names an encrypted value, and decrypts it with the API server's configuration", async () => {
    const secret = Buffer.alloc(32, 1);
    const revision = await put(calls, SECRET_KEY, withAesCbc("key1", secret, storedSecret("hunter2")));
    assert.match(
      await get(SECRET_KEY),
      /^encrypted: .* key "key1" of the provider aescbc; .*--encryption-provider-config$/m,
    );
    const providers = [{ aescbc: { keys: [{ name: "key1", secret: secret.toString("base64") }] } }, { identity: {} }];
    const file = join(directory, "encryption.yaml");
    writeFileSync(file, JSON.stringify({ kind: "EncryptionConfiguration", resources: [{ providers }] }));
    const decrypted = await get(SECRET_KEY, "--encryption-provider-config", file);
    assert.equal(decrypted, SECRET_YAML.replace("REVISION", `${revision}`));
  });

  test("prints what kubectl reads back unchanged", { skip: without("kubectl") }, async () => {
    const spec = Array.from({ length: 2000 }, (_, seed) => trickyValue(new FuzzRandom(seed + 1)));
    const object = { apiVersion: "example.org/v1", kind: "Thing", metadata: { name: "a", resourceVersion: "1" }, spec };
    await put(calls, "/tricky", JSON.stringify(object));
    const args = ["label", "--local", "-f", "-", "-o", "json", "absent-"];
    const read = execFileSync(pathOf("kubectl"), args, {
      input: await get("/tricky"),
      maxBuffer: 2 ** 26,
      stdio: "pipe",
    });
    assert.deepEqual(JSON.parse(`${read}`).spec, spec);
  });

  test("is rejected by put before it writes", async () => {
    const { code, stderr } = await runQuorate([
      "put",
      "/not",
      "written",
      "-w",
      "yaml",
      `--endpoints=${server.endpoint}`,
    ]);
    assert.deepEqual([code, stderr], [4, "Error: unsupported output format\n"]);
    const request = { key: Buffer.from("/not") };
    assert.equal(
      (await calls.unary("etcdserverpb.KV/Range", messages.RangeRequest, messages.RangeResponse, request)).count,
      0,
    );
  });
});

test("get --from reads etcd's snapshot, and answers as that etcd does", {
  skip: without("etcd", "etcdctl"),
}, async (t) => {
  const etcd = await ServerProcess.etcd();
  const calls = new Calls(etcd.ports.client);
  t.after(async () => {
    calls.close();
    await etcd.dispose();
  });
  const etcdctl = (...words: string[]): string =>
    execFileSync(pathOf("etcdctl"), [`--endpoints=${etcd.endpoint}`, ...CTL_TIMEOUTS, ...words], {
      stdio: "pipe",
    }).toString();
  const revision = await put(calls, SECRET_KEY, storedSecret("hunter2"));
  for (const [key, value] of ["b3", "a2", "c1", "b4", "d0"]) await put(calls, key!, value!);
  etcdctl("del", SECRET_KEY);
  etcdctl("compaction", `${revision}`);
  const file = join(directory, "etcd.db");
  etcdctl("snapshot", "save", file);

  const asItWas = await ok("get", SECRET_KEY, "--from", file, "--rev", `${revision}`, "-w", "yaml");
  assert.equal(asItWas, SECRET_YAML.replace("REVISION", `${revision}`));
  const requests = ["/ --from-key", "a d --limit 2 --keys-only", `a --from-key --rev ${revision + 3}`];
  for (const request of requests) {
    const words = ["get", ...request.split(" "), "-w", "json"];
    const [{ header, ...own }, { header: theirs, ...expected }] = [
      await ok(...words, "--from", file),
      etcdctl(...words),
    ].map((text) => JSON.parse(text));
    assert.deepEqual([header.revision, own], [theirs.revision, expected], request);
  }
  const compacted = await runQuorate(["get", "a", "--from", file, "--rev", "1"]);
  const message = `Error: ${file} has the revisions from ${revision} to ${revision + 6}, and not 1\n`;
  assert.deepEqual([compacted.code, compacted.stderr], [1, message]);
  const sorted = await runQuorate(["get", "a", "--from", file, "--sort-by", "VALUE"]);
  assert.deepEqual([sorted.code, sorted.stderr], [128, "Error: --sort-by does not work with --from\n"]);
  const absent = await runQuorate(["get", "a", "--from", `${file}.absent`]);
  assert.match(`${absent.code} ${absent.stderr}`, /^1 Error: .*etcd.db.absent: no such file or directory\n$/);
});

test("the table of Kubernetes' types is what its script derives", { skip: withoutModules }, () => {
  const table = readFileSync(join(import.meta.dirname, "../../packages/kubernetes/schema/table.json"), "utf8");
  assert.ok(table === derivedTable(), "run `npm run kubernetes:schema`");
});

test("neither a member nor ctl loads the table", { skip: MAIN.endsWith(".ts") && "only the build has bundles" }, () => {
  const dist = dirname(MAIN);
  const textOf = (name: string): string => readFileSync(join(dist, name), "utf8");
  const hasTable = (name: string): boolean => textOf(name).includes("apps/v1.DeploymentSpec");
  assert.equal(globSync("*.{js,cjs}", { cwd: dist }).filter(hasTable).length, 1);
  // The command imports the code of each subcommand lazily, so only its static imports count.
  const loaded = new Set(
    globSync("{server-*.cjs,ctl-*.cjs,*-worker*.js,*-bundle-loader-*.js,index.js}", { cwd: dist }),
  );
  assert.ok(loaded.size > 8);
  const staticImports = (name: string): string[] =>
    [...textOf(name).matchAll(/(?:from|import)"\.\/([\w.-]+)"/g)].map(([, each]) => each!);
  for (const name of staticImports("quorate.js")) loaded.add(name);
  for (const name of loaded)
    for (const [, each] of textOf(name).matchAll(/(?:from|import\(?)"\.\/([\w.-]+)"/g)) loaded.add(each!);
  assert.deepEqual([...loaded].filter(hasTable), []);
});
