/** The flag of the commands that show Kubernetes' objects. It is apart from the decoder, which takes time to load. */
import { type Flag, flag } from "../command-line/flags.ts";

export const ENCRYPTION_FLAG: Flag = flag(
  "encryption-provider-config",
  "string",
  "with -w yaml: the API server's EncryptionConfiguration, to decrypt Kubernetes' objects",
);
