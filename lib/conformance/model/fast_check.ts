/** The library fast-check, by a specifier that resolves without Ollie's import map. */
export * from "npm:fast-check@^5.0.1";
