/** The names for which `quorate cluster client` issues a certificate. */
export const CLIENT_NAME: RegExp = /^[\w@][\w.@-]{0,62}$/;
