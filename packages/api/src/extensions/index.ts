/** The messages of the methods that Quorate has beyond etcd's (OWN_METHODS in ../methods.ts). */
export * from "./backups.ts";
export * from "./diagnosis.ts";
export * from "./history.ts";
export * from "./space.ts";
export * from "./traffic.ts";
