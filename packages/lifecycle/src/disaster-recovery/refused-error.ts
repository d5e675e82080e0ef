/** An offline tool cannot perform the requested operation on these files. Nothing was changed or left behind. */
export class RefusedError extends Error {
  readonly kind = "Refused";
}
