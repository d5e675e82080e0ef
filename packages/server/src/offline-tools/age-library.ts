/** The entry point of a separate bundle (build/build.js), which is loaded only to encrypt or decrypt a backup. */
export { Decrypter, Encrypter } from "age-encryption";

// The library uses Web Crypto's X25519, which older versions of Node call experimental. Their warning would appear in
// the output of every command that decrypts a backup, and Node has no API to turn off a single warning.
const { emitWarning } = process;
process.emitWarning = (warning: string | Error, ...rest: unknown[]): void => {
  if (!String(warning).startsWith("The X25519 Web Crypto API")) Reflect.apply(emitWarning, process, [warning, ...rest]);
};
