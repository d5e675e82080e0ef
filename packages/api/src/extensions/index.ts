/** The messages of Quorate's extensions to etcd's API (EXTENSION_METHODS in ../methods.ts). */
export * from "./backups.ts";
export * from "./certificates.ts";
export * from "./diagnosis.ts";
export * from "./history.ts";
export * from "./limits.ts";
export * from "./space.ts";
export * from "./traffic.ts";
export * from "./witness.ts";
