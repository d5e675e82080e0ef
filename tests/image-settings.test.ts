/** The release's image takes its settings from the Dockerfile. tests/platforms/image.test.ts builds and runs both. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { settingsIn } from "../packaging/image.ts";

const DOCKERFILE = readFileSync(join(import.meta.dirname, "../packaging/Dockerfile"), "utf8");

test("the image has its command, volume, ports and health check, and no ETCD_ variable", () => {
  assert.deepEqual(settingsIn(DOCKERFILE), {
    Env: ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"],
    WorkingDir: "/var/lib/quorate",
    Volumes: { "/var/lib/quorate": {} },
    ExposedPorts: { "2379/tcp": {}, "2380/tcp": {} },
    Healthcheck: { Test: ["CMD", "/opt/quorate/lib/node", "/opt/quorate/health.ts"], Timeout: 10e9, StartPeriod: 60e9 },
    Cmd: ["quorate", "serve"],
  });
});

test("a line of the Dockerfile that the archive would lack stops the release", () => {
  for (const line of ["USER 2379", "RUN true", "COPY a /a", "CMD quorate serve"]) {
    assert.throws(() => settingsIn(`${DOCKERFILE}${line}\n`), /cannot follow this line/);
  }
});
