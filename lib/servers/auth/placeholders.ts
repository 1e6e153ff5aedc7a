/**
 * Recognizes the syntax of a shell or a template that was left in a token or a secret. A stranger could guess a text
 * with an unexpanded variable.
 *
 * @module
 */

/** Matches the start of `$NAME`, `$1`, `${NAME}` and `$(COMMAND)`. */
export const SHELL_VARIABLE = /\$[\w{(]/;

/** Matches `%NAME%` and `!NAME!` of cmd.exe, and a command in backticks. */
const ENCLOSED_VARIABLE = /([%!`])[A-Za-z_][\w.-]*\1/;

/** The forms that a random secret with punctuation is unlikely to have. */
const OBVIOUS_VARIABLES: readonly RegExp[] = [
  /^\$[A-Za-z_]\w*$/,
  /\$[A-Z_]{4}[A-Z\d_]*\b/,
  /\$\{[A-Za-z_]\w*[:}]/,
  /\$\([A-Za-z_][\w ./-]*\)/,
  /%[A-Z_]{4}[A-Z\d_]*%/,
  /\{\{[\w .-]+\}\}/,
];

/** Whether a part of a token may be a variable. A file can have the hash of a real token that looks so. */
export function mayHaveVariable(token: string): boolean {
  return SHELL_VARIABLE.test(token) || ENCLOSED_VARIABLE.test(token);
}

/** Whether a part of a secret is a variable. It is more lenient, since another party may have chosen the secret. */
export function hasObviousVariable(secret: string): boolean {
  return OBVIOUS_VARIABLES.some((pattern) => pattern.test(secret));
}

/** Whether a token or a secret is enclosed in quotes, as `echo "SECRET"` of cmd.exe writes it. */
export function isQuoted(text: string): boolean {
  return /^(['"]).*\1$/s.test(text.trim());
}
