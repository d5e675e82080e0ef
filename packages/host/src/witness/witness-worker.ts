/**
 * The child process that accesses one witness location (started by witness-stores.ts). It handles requests
 * concurrently, with one response each, and exits when its parent disconnects or dies.
 */
import { parseDestination } from "../config/backup-destination.ts";
import { disableV8HelperThreads } from "../system/v8-thread-flags.ts";
import { exitWithParent } from "../system/worker-process.ts";
import { DirectoryRegisters } from "./directory-registers.ts";
import type { RegisterRequest, RegisterResponse, Registers } from "./registers.ts";

async function open({ location, serverSideEncryption }: RegisterRequest): Promise<Registers> {
  const address = parseDestination(location);
  if (address.kind === "folder") return new DirectoryRegisters(address.text);
  const { openS3Registers } = await import("./s3-registers.ts");
  return openS3Registers({ ...address, serverSideEncryption }, process.env);
}

/** Returns the function that executes requests. It opens the location once. */
function executor(): (request: RegisterRequest) => Promise<unknown> {
  let registers: Promise<Registers> | null = null;
  return async (request) => {
    registers ??= open(request).catch((error) => {
      // The next request tries again, because the source of the credentials may recover.
      registers = null;
      throw error;
    });
    const opened = await registers;
    return Reflect.apply(opened[request.method], opened, request.args);
  };
}

// Terminals and systemd signal all of a member's processes, and a member may need the witness to stop gracefully.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP", "SIGUSR1", "SIGUSR2"]) process.on(signal, () => {});
disableV8HelperThreads();
exitWithParent();
const execute = executor();
process.on("message", (request: RegisterRequest) => {
  const respond = (response: RegisterResponse): void => void process.send!(response, () => {});
  execute(request).then(
    (result) => respond({ id: request.id, result }),
    (error: Error) => respond({ id: request.id, problem: error.message }),
  );
});
