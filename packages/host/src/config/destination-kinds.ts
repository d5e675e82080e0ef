/**
 * The table of the kinds of destination. Other code asks a row for a property, and never tests for a kind.
 *
 * The code that accesses a kind is one directory of backups/destinations. The table is here, without that code, because
 * every member reads it while it parses its flags. For a new row, the compiler asks for a case in `openDestination`.
 */
import { resolve } from "node:path";

/** A parsed backup destination. `text` is its canonical form. `prefix` is empty or ends in a slash. */
export type DestinationAddress =
  | { readonly kind: "folder"; readonly text: string }
  | { readonly kind: "bucket"; readonly text: string; readonly bucket: string; readonly prefix: string };

export interface DestinationKind {
  /** The text with which every canonical place of this kind begins. */
  readonly scheme: string;
  /** True if a place is a path of this machine, whose volume may be unmounted. */
  readonly isOnFileSystem: boolean;
  /** True if every machine is known to see the same files at a place. */
  readonly isSharedByAll: boolean;
  /** True if the AWS_* variables and --backup-s3-sse apply. */
  readonly usesS3Settings: boolean;
  /** A clause that tells the user of a command how to read a place that the members can read. */
  readonly readingRemedy: string;
  /** Throws an Error with a message for the user. */
  parse(text: string): DestinationAddress;
}

const KINDS: Readonly<Record<DestinationAddress["kind"], DestinationKind>> = {
  folder: {
    scheme: "/",
    isOnFileSystem: true,
    isSharedByAll: false,
    usesS3Settings: false,
    readingRemedy: "mount it here, or run this command as the member's user on its machine",
    parse: (text) => ({ kind: "folder", text: resolve(text) }),
  },
  bucket: {
    scheme: "s3://",
    isOnFileSystem: false,
    isSharedByAll: true,
    usesS3Settings: true,
    readingRemedy:
      "check that the bucket answers, and that this shell has the members' AWS_* variables, which sudo drops",
    parse: parseBucket,
  },
};

/** Returns the row of a place, without validating the place. A text without a known scheme is a relative path. */
export function kindOf(place: string): DestinationKind {
  return Object.values(KINDS).find(({ scheme }) => place.startsWith(scheme)) ?? KINDS.folder;
}

/** True if every machine sees the same files at `place`. A directory may be local to each machine. */
export function isSharedByAll(place: string): boolean {
  return kindOf(place).isSharedByAll;
}

/** True for an absolute path or a URL of a known kind, neither of which depends on the working directory. */
export function isAbsolutePlace(text: string): boolean {
  return text.startsWith(kindOf(text).scheme);
}

function parseBucket(text: string): DestinationAddress {
  const [bucket = "", ...rest] = text.slice("s3://".length).split("/");
  if (!/^[a-z\d][a-z\d.-]{1,61}[a-z\d]$/.test(bucket)) {
    throw new Error(
      "the name of a bucket has 3 to 63 small letters, digits, dots and hyphens; the server goes into AWS_ENDPOINT_URL, and " +
        "credentials go into AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
    );
  }

  const segments = rest.filter((each) => each !== "");
  if (segments.some((each) => !/^[\w.=-]+$/.test(each) || /^\.\.?$/.test(each))) {
    throw new Error('a prefix in a bucket is made of letters, digits and . _ = - /, without "." and ".." as folders');
  }

  const prefix = segments.map((each) => `${each}/`).join("");
  return { kind: "bucket", text: ["s3:/", bucket, ...segments].join("/"), bucket, prefix };
}
