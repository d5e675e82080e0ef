import assert from "node:assert/strict";
import { test } from "node:test";
import { addressesOf, tlsFor } from "./options.ts";

test("hosts use TLS if their scheme is https, or if there are credentials", () => {
  assert.deepEqual(addressesOf("a:2379", false), ["http://a:2379"]);
  assert.deepEqual(addressesOf(["http://a:2379", "b:2379"], true), ["https://a:2379", "https://b:2379"]);
  assert.deepEqual(addressesOf(["https://a:2379", "https://b"], false), ["https://a:2379", "https://b"]);
  assert.deepEqual(addressesOf(["dns:///a:2379", "unix:/run/etcd.sock"], false), [
    "http://a:2379",
    "unix:/run/etcd.sock",
  ]);
  assert.throws(() => addressesOf(["https://a:2379", "b:2379"], false), /TLS for all hosts or for none/);
});

test("credentials and gRPC's target name override become the client's TLS options", () => {
  const [rootCertificate, privateKey, certChain] = ["ca", "key", "cert"].map((text) => Buffer.from(text));
  const options = {
    hosts: "a",
    credentials: { rootCertificate: rootCertificate!, privateKey, certChain },
    grpcOptions: { "grpc.ssl_target_name_override": "etcd.example" },
  };
  const expected = { ca: rootCertificate, key: privateKey, cert: certChain, serverName: "etcd.example" };
  assert.deepEqual(tlsFor(options), expected);
});
