/** The part of the step to format 9 that concerns keys. */
export const STEP = { shared: "", database: "", directory: "" };
