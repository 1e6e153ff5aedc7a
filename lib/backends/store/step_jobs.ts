/** The part of the step to format 9 that concerns jobs. */
export const STEP = { shared: "", database: "", directory: "" };
