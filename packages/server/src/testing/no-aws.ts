/**
 * Imported for its effect: keeps a test, and every process that it starts, away from the developer's AWS account, from ~/.aws and from
 * the instance metadata service. The endpoint of all services is no URL, so a request fails before it is sent unless the test names a
 * server of its own.
 */
import { devNull } from "node:os";

for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) delete process.env[name];
Object.assign(process.env, {
  AWS_EC2_METADATA_DISABLED: "true",
  AWS_ENDPOINT_URL: "none-in-tests",
  AWS_CONFIG_FILE: devNull,
  AWS_SHARED_CREDENTIALS_FILE: devNull,
});
