/** Builds values as the API server stores them. */
import { createCipheriv } from "node:crypto";

function varint(value: bigint): Buffer {
  const bytes: number[] = [];
  for (let rest = BigInt.asUintN(64, value); ; rest >>= 7n) {
    if (rest < 0x80n) return Buffer.from([...bytes, Number(rest)]);
    bytes.push(Number(rest & 0x7fn) | 0x80);
  }
}

/** A field of protobuf that holds text, bytes or a message. */
export function field(number: number, ...contents: readonly (string | Uint8Array)[]): Buffer {
  const content = Buffer.concat(contents.map((each) => Buffer.from(each)));
  return Buffer.concat([varint(BigInt(number * 8 + 2)), varint(BigInt(content.length)), content]);
}

/** A field of protobuf that holds an integer. */
export function integer(number: number, value: number | bigint): Buffer {
  return Buffer.concat([varint(BigInt(number * 8)), varint(BigInt(value))]);
}

/** A built-in object in its envelope. */
export function enveloped(apiVersion: string, kind: string, ...fields: readonly Uint8Array[]): Buffer {
  const typeMeta = field(1, field(1, apiVersion), field(2, kind));
  return Buffer.concat([Buffer.from("k8s\0"), typeMeta, field(2, ...fields), field(3), field(4)]);
}

/** The Secret "db" in the namespace "shop", as `kubectl apply` leaves it. */
export function storedSecret(password: string, manager = "kubectl"): Buffer {
  const applied = JSON.stringify({ kind: "Secret", stringData: { password } });
  const annotation = field(12, field(1, "kubectl.kubernetes.io/last-applied-configuration"), field(2, applied));
  const managed = field(17, field(1, manager), field(2, "Update"), field(7, field(1, '{"f:data":{"f:password":{}}}')));
  const metadata = field(1, field(1, "db"), field(3, "shop"), annotation, managed);
  return enveloped("v1", "Secret", metadata, field(2, field(1, "password"), field(2, password)), field(3, "Opaque"));
}

/** Encrypts a value as the provider aescbc does. `secret` has 32 bytes. */
export function withAesCbc(keyName: string, secret: Uint8Array, value: Uint8Array): Buffer {
  const iv = Buffer.alloc(16, 7);
  const cipher = createCipheriv("aes-256-cbc", secret, iv);
  return Buffer.concat([Buffer.from(`k8s:enc:aescbc:v1:${keyName}:`), iv, cipher.update(value), cipher.final()]);
}
