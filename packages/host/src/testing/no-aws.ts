/**
 * Imported for its side effect: isolates a test, and every process that it starts, from the developer's AWS account,
 * ~/.aws and the instance metadata service. The default endpoint is an invalid URL, so a request fails before it is
 * sent unless the test names its own server.
 */
import { devNull } from "node:os";

for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) delete process.env[name];
Object.assign(process.env, {
  AWS_EC2_METADATA_DISABLED: "true",
  AWS_ENDPOINT_URL: "none-in-tests",
  AWS_CONFIG_FILE: devNull,
  AWS_SHARED_CREDENTIALS_FILE: devNull,
});
