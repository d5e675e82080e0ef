import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import type { Identity } from "@quorate/auth";
import { type JwtConfig, parseAuthToken } from "@quorate/host/config/auth-token";
import { silentLog } from "@quorate/platform";
import { property } from "@quorate/platform/testing";
import { JwtTokens } from "./jwt-tokens.ts";

const SECRET = "a secret that only the members have";
const HEADER = '{"alg":"HS256","typ":"JWT"}';
const CLAIMS = '{"username":"alice","revision":7,"exp":2000}';

const directory = mkdtempSync(join(tmpdir(), "quorate-jwt-"));
writeFileSync(join(directory, "key"), SECRET);
after(() => rmSync(directory, { recursive: true }));

async function resolver(): Promise<(token: string) => Promise<Identity | "busy" | null>> {
  const config = parseAuthToken(`jwt,sign-method=HS256,priv-key=${join(directory, "key")}`, 300) as JwtConfig;
  const tokens = await JwtTokens.open(config, { clock: { wallMs: () => 1_000_000 }, log: silentLog });
  return (token) => new Promise((done) => tokens.resolve(token, done));
}

function signed(header: string, claims: string): string {
  const text = [header, claims].map((part) => Buffer.from(part).toString("base64url")).join(".");
  return `${text}.${createHmac("sha256", SECRET).update(text).digest("base64url")}`;
}

property("a changed token stands for nobody, or for whom it was signed", async (round) => {
  const resolve = await resolver();
  const good = signed(HEADER, CLAIMS);
  const identity = await resolve(good);
  assert.notEqual(identity, null);
  for (const chance of round.cases(150)) {
    const token = chance.mutatedText(good);
    const told = await resolve(token);
    // Base64 has several spellings for the bytes of the signature.
    if (told !== null) assert.deepEqual([told, token.split(".", 2)], [identity, good.split(".", 2)]);
  }
});

property("whatever is signed, a token stands for nobody or for the user that it names", async (round) => {
  const resolve = await resolver();
  for (const chance of round.cases(150)) {
    const header = chance.oneIn(4) ? chance.mutatedText(HEADER, ["none", '"crit":["a"],']) : HEADER;
    const claims = chance.mutatedText(CLAIMS, ['"username":1,', '"nbf":"x",', ".5"]).toWellFormed();
    const told = await resolve(signed(header, claims));
    if (told === null) continue;
    assert.ok(told !== "busy" && Number.isSafeInteger(told.revision) && told.revision! >= 0);
    assert.equal(told.user, JSON.parse(claims.trim()).username);
  }
});
