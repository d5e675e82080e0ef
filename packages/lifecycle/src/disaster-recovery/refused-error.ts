/** The tool cannot do what it was asked to with these files. Nothing was changed or left behind. */
export class RefusedError extends Error {
  readonly kind = "Refused";
}
