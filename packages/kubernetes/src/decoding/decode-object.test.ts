/** What Kubernetes' fixtures lack (tests/kubernetes/objects-as-yaml.test.ts): zero values, unknown parts and bad bytes. */
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { property } from "@quorate/platform/testing";
import { changedFields } from "./changed-fields.ts";
import { type Decoded, decodeObject, type KubernetesObject, withoutUnknownFields } from "./decode-object.ts";
import { enveloped, field, integer, storedSecret } from "./testing/stored-objects.ts";
import { yamlOf } from "./yaml.ts";

const KEY = Buffer.from("/registry/things/shop/a");

function decode(value: Uint8Array | string, modRevision?: number): Decoded {
  return decodeObject(KEY, Buffer.from(value), modRevision);
}

function objectOf(value: Uint8Array | string, modRevision?: number): KubernetesObject {
  const decoded = decode(value, modRevision);
  assert.ok(
    decoded.kind === "object",
    JSON.stringify(decoded, (_, each) => (typeof each === "bigint" ? 0 : each)),
  );
  return decoded.object;
}

/** A custom resource in CBOR, whose field "x" is this item in hexadecimal. */
function cborWith(item: string): Buffer {
  const text = (each: string): string => (0x40 + each.length).toString(16) + Buffer.from(each).toString("hex");
  return Buffer.from(`d9d9f7a3${["apiVersion", "a/v1", "kind", "A", "x"].map(text).join("")}${item}`, "hex");
}

const DEPLOYMENT = enveloped(
  "apps/v1",
  "Deployment",
  field(1, field(1, "web"), field(2), field(6), integer(7, 2n ** 63n - 1n), field(8), field(9, integer(1, 86_400))),
  field(
    2,
    integer(1, 0),
    field(4, field(1), field(2, field(1, integer(1, 0), integer(2, 0), field(3)))),
    integer(5, 0),
    integer(6, -1),
    integer(7, 0),
  ),
  field(3, integer(1, 0)),
);

describe("a built-in object", () => {
  it("has the zero values that Go's JSON has, exact integers, and the record's revision", () => {
    assert.deepEqual(objectOf(DEPLOYMENT, 12), {
      apiVersion: "apps/v1",
      kind: "Deployment",
      metadata: {
        name: "web",
        generation: 2n ** 63n - 1n,
        deletionTimestamp: "1970-01-02T00:00:00Z",
        resourceVersion: "12",
      },
      spec: {
        replicas: 0,
        selector: null,
        strategy: { rollingUpdate: { maxUnavailable: 0 } },
        revisionHistoryLimit: -1,
      },
      status: {},
    });
  });

  it("has empty data, and null for a time that is not set", () => {
    assert.deepEqual(objectOf(enveloped("v1", "Secret", field(2, field(1, "empty")))).data, { empty: "" });
    assert.equal(objectOf(enveloped("v1", "Event", field(10))).eventTime, null);
  });

  it("shows unknown fields by number, also in an inlined struct, and can be copied without them", () => {
    const volume = field(1, field(1, "data"), field(2, field(999, field(1, "new"))), integer(999, 1), integer(999, 2));
    const decoded = decode(enveloped("v1", "Pod", field(2, volume), field(900, Uint8Array.of(0xff))));
    assert.ok(decoded.kind === "object");
    const known = { apiVersion: "v1", kind: "Pod", spec: { volumes: [{ name: "data" }], containers: null } };
    const volumes = [{ name: "data", "unknown field 2.999": { 1: "new" }, "unknown field 999": [1, 2] }];
    assert.deepEqual(decoded.object, {
      ...known,
      spec: { ...known.spec, volumes },
      "unknown field 900": { base64: "/w==" },
    });
    assert.deepEqual(decoded.unknownFields, [
      "spec.volumes[0].unknown field 2.999",
      "spec.volumes[0].unknown field 999",
      "unknown field 900",
    ]);
    assert.deepEqual(withoutUnknownFields(decoded.object), known);
  });

  it("of an unknown kind has its metadata, and the rest by number", () => {
    const decoded = decode(
      enveloped("route.openshift.io/v1", "Route", field(1, field(1, "a")), field(2, field(1, "host"))),
    );
    assert.ok(decoded.kind === "unknown");
    assert.match(decoded.why, /^Kubernetes 1\.\d+ has no built-in kind "Route" in "route.openshift.io\/v1"$/);
    assert.deepEqual(decoded.partial?.metadata, { name: "a" });
    assert.deepEqual(decoded.partial?.["unknown field 2"], { 1: "host" });
  });

  it("is unknown if it is truncated", () => {
    for (let end = 4; end < DEPLOYMENT.length - 4; end++)
      assert.equal(decode(DEPLOYMENT.subarray(0, end)).kind, "unknown");
  });
});

describe("a custom resource", () => {
  it("in JSON keeps integers beyond 2^53, and digits in its strings", () => {
    const text = '{"apiVersion":"a/v1","kind":"A","x":[-9223372036854775807,1.5,"\\"9007199254740993",3,1e3]}';
    assert.deepEqual(objectOf(text).x, [-9223372036854775807n, 1.5, '"9007199254740993', 3, 1000]);
  });

  it("in CBOR is its JSON", () => {
    // Most are the examples of RFC 8949, appendix A.
    const items: Readonly<Record<string, unknown>> = {
      "1903e8": 1000,
      "3903e7": -1000,
      "1b7fffffffffffffff": 2n ** 63n - 1n,
      f93e00: 1.5,
      f90001: 2 ** -24,
      f9c400: -4,
      fa47c35000: 100_000,
      fb3ff199999999999a: 1.1,
      "83f4f5f6": [false, true, null],
      "62c3bc": "ü",
      d64401020304: "AQIDBA==",
      bf61610161629f0203ffff: { a: 1, b: [2, 3] },
    };
    for (const [item, value] of Object.entries(items)) assert.deepEqual(objectOf(cborWith(item)).x, value, item);
    for (const bad of ["f97c00", "f7", "a10101", "c24101", "9b7fffffffffffffff", "9f01", "0101", ""]) {
      assert.equal(decode(cborWith(bad)).kind, "unknown", bad);
    }
  });
});

it("a custom resource's definition is stored as v1beta1, and shown as the v1 that is served", () => {
  const [schema, subresources, selectableFields] = [{ openAPIV3Schema: {} }, { status: {} }, [{ jsonPath: ".a" }]];
  const [clientConfig, conversionReviewVersions] = [{ url: "https://example.org" }, ["v1"]];
  const spec = {
    version: "v1",
    versions: [{ name: "v1", additionalPrinterColumns: [{ name: "A", JSONPath: ".a" }] }, { name: "v2" }],
    validation: schema,
    subresources,
    selectableFields,
    conversion: { strategy: "Webhook", webhookClientConfig: clientConfig, conversionReviewVersions },
    preserveUnknownFields: false,
  };
  const stored = JSON.stringify({ apiVersion: "apiextensions.k8s.io/v1beta1", kind: "CustomResourceDefinition", spec });
  const key = Buffer.from("/registry/apiextensions.k8s.io/customresourcedefinitions/things.example.org");
  const decoded = decodeObject(key, Buffer.from(stored));
  assert.ok(decoded.kind === "object");
  assert.equal(decoded.object.apiVersion, "apiextensions.k8s.io/v1");
  const common = { schema, subresources, selectableFields };
  assert.deepEqual(decoded.object.spec, {
    versions: [
      { name: "v1", additionalPrinterColumns: [{ name: "A", jsonPath: ".a" }], ...common },
      { name: "v2", ...common },
    ],
    conversion: { strategy: "Webhook", webhook: { clientConfig, conversionReviewVersions } },
  });
});

describe("a value", () => {
  it("that is encrypted names its provider and key", () => {
    assert.deepEqual(decode("k8s:enc:kms:v2:vault:\x01\x02"), {
      kind: "encrypted",
      provider: "kms",
      keyName: "vault",
      why: 'the API server encrypted it with the key "vault" of the provider kms',
    });
  });

  it("of another program is none of Kubernetes', even if it is invalid JSON", () => {
    for (const text of ["", "text", '{"kind":"cat"}']) assert.deepEqual(decode(text), { kind: "other" });
    assert.deepEqual(decodeObject(Buffer.from("app"), Buffer.from("{a}")), { kind: "other" });
    assert.deepEqual(decode("{a}"), { kind: "unknown", why: "its JSON is invalid" });
  });

  it("cannot change a prototype", () => {
    const json = objectOf('{"apiVersion":"a/v1","kind":"A","x":{"__proto__":{"n":12345678901234567}}}').x;
    const cbor = objectOf(cborWith(`a149${Buffer.from("__proto__").toString("hex")}a0`)).x;
    const map = objectOf(enveloped("v1", "ConfigMap", field(2, field(1, "__proto__"), field(2, "a")))).data;
    for (const each of [json, cbor, map, withoutUnknownFields(json)]) {
      assert.equal(Object.getPrototypeOf(each), Object.prototype);
      assert.deepEqual(Object.keys(each!), ["__proto__"]);
    }
    assert.equal(decode(enveloped("__proto__", "constructor")).kind, "unknown");
  });

  it("that is nested too deeply is unknown", () => {
    // JSONSchemaProps has itself in its field 28, "not".
    let schema = field(28);
    for (let i = 0; i < 1000; i++) schema = field(28, schema);
    const values = [
      `{"x":${"[".repeat(100_000)}${"]".repeat(100_000)}}`,
      cborWith(`${"81".repeat(100_000)}00`),
      enveloped("apiextensions.k8s.io/v1", "CustomResourceDefinition", field(2, field(7, field(4, field(1, schema))))),
    ];
    for (const value of values) {
      assert.deepEqual(decode(value), { kind: "unknown", why: "it is nested deeper than 200 levels" });
    }
    assert.match(yamlOf(objectOf(enveloped("v1", "Secret", schema))), /base64: /);
  });
});

property("a mutated value is decoded or called unknown, and what is shown of it cannot control a terminal", (round) => {
  const json = '{"apiVersion":"a/v1","kind":"A","metadata":{"name":"a"},"x":[{"name":"b","n":12345678901234567890}]}';
  const originals = [
    DEPLOYMENT,
    storedSecret("hunter2"),
    Buffer.from(json),
    cborWith("bf6161f93e0061629f02d64103ffff"),
  ];
  for (const random of round.cases(600)) {
    const original = random.pick(originals);
    const mutated = random.mutated(original);
    const decoded = round.attempt(() => decode(mutated, 5))!;
    const shown = "why" in decoded ? [decoded.why] : [];
    if (decoded.kind === "object") {
      const changes = changedFields(objectOf(original), decoded.object);
      shown.push(yamlOf(decoded.object), ...changes.map(({ path, manager }) => `${path} ${manager}`));
    }
    assert.doesNotMatch(shown.join(), /[^\P{Cc}\n\t]/u);
  }
});
