/** The entry point of a separate bundle (build/build.js), which is loaded only to encrypt or decrypt a backup. */
export { Decrypter, Encrypter } from "age-encryption";
