/**
 * The close codes on which a client acts.
 *
 * @module
 */

/** Close code of a server that received a frame larger than it accepts. */
export const CLOSE_MESSAGE_TOO_BIG = 1009;

/** Close code of a server that cannot serve a client now. The client reconnects and resumes. */
export const CLOSE_TRY_AGAIN_LATER = 1013;

/**
 * Close code for a client whose token does not allow the connection any more. It has to reconnect with another token,
 * if at all.
 */
export const CLOSE_UNAUTHORIZED = 4401;

/** Close code for a client that has renewed its token with that of another user. It must not resume as that user. */
export const CLOSE_OTHER_NAME = 4409;

/** Close code of a connection whose ends have no version of the protocol in common. */
export const CLOSE_VERSION_MISMATCH = 4426;
