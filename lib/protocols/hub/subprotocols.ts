/**
 * Names and numbers that a hub and its clients agree on: close codes, and the subprotocols that a client
 * offers in `Sec-WebSocket-Protocol`.
 *
 * @module
 */

/** The subprotocol of a client that accepts several envelopes in a frame, one a line. */
export const BATCH_PROTOCOL = "ollie.batch.v1";

/**
 * The subprotocol of a client that accepts one envelope in a frame. A client that offers its token as a subprotocol
 * must also offer a real one, which the hub can select.
 */
export const PLAIN_PROTOCOL = "ollie.v1";

/** Close code of a server that received a frame larger than it accepts. */
export const CLOSE_MESSAGE_TOO_BIG = 1009;

/**
 * Close code for a client whose token does not allow the connection any more. It has to reconnect with another token,
 * if at all.
 */
export const CLOSE_UNAUTHORIZED = 4401;

/** Close code for a client that has renewed its token with that of another user. It must not resume as that user. */
export const CLOSE_OTHER_NAME = 4409;
