/** The directory of the project. */
export const ROOT = new URL("../..", import.meta.url);
