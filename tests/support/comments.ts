/** Finds comments in commands that users paste. An interactive zsh takes their `#` for an argument or a command. */

/** A here-document, an escaped character, a quoted string, or a comment, which is the second group. */
const TOKEN = /<<-? ?['"]?(\w+).*?^\t*\1$|\\.|'[^']*'|"(?:\\.|[^"\\])*"|(?<=^|[\s;&|(])(#[^\n]*)/gms;

/** Returns the comments of a shell script. A `#` in quotes or in a here-document does not begin one. */
export function findComments(script: string): string[] {
  return [...script.matchAll(TOKEN)].flatMap(([, , comment]) => comment ?? []);
}
