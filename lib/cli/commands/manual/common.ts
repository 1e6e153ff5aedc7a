/**
 * The texts of the manual page that are not in the tables of the subcommands.
 *
 * @module
 */
import type { Words } from "../../options/command.ts";

/** The purpose of ollie, in a few words. */
export const NAME = "an event bus that needs nothing running";

/** The purpose of ollie, in paragraphs. */
export const DESCRIPTION: readonly string[] = [
  "Programs on one machine share a directory, and each event is a file in it. A subscriber receives all stored events in " +
  "order, and then new ones. There is no broker to install or to start. Published events stay until they are removed.",
  "ollie also serves a directory to other programs and machines: as files that can be mounted, over 9P (serve9p), and to " +
  "browsers and services, over WebSocket and HTTP (hub). Subscribers on every interface receive the same events.",
];

/** The definition of a topic. */
export const TOPICS =
  "A topic is made of segments joined by dots, such as session.abc123.state or message.sent:conv-123. It holds no white " +
  "space, no control character and no empty segment, is at most 200 bytes long, and does not start with __. A filter picks " +
  "topics:";

/** The forms of a filter, with the topics that they match. */
export const FILTERS: Words = {
  "*": "as a segment: exactly one segment",
  ">": "as the last segment: one segment or more",
  "name:*": "as a segment: name:ID, with any ID",
  "* or >": "alone: every event",
  "anything else": "itself, exactly: color* is not a pattern, color.* and color:* are",
};

/** Exit statuses. */
export const EXIT_STATUS: Words = {
  "0": "all is well",
  "1": "something failed; standard error says what",
  "2": "the command line is wrong; standard error says how",
  "124": "--timeout has passed",
  "130": "it was interrupted",
};

/** Environment variables. Backends have others. */
export const ENVIRONMENT: Words = {
  OLLIE_BUS: "the address of the bus that a subcommand uses, unless its BUS gives one",
  OLLIE_9P: "the address of the 9P server that ollie 9p uses, unless --address gives one",
  NOTIFY_SOCKET: "where ollie hub, serve9p, mqtt and ntfy notify a service manager, such as systemd, that they listen",
  "OLLIE_TOPIC, OLLIE_ID": "the topic and the id of the event that a command of ollie work handles",
  "OLLIE_GROUP, OLLIE_ATTEMPT": "the work group of that command, and the number of the attempt, from 1 on",
  TRACEPARENT:
    "the trace that an event of ollie pub and ollie request belongs to; a command of ollie work gets that of its event",
  NO_COLOR: "if it is set, and not empty, nothing that is printed is in colour or bold",
};

/** Files of a directory bus. */
export const FILES: Words = {
  "BUS/tmp/": "events that are being written",
  "BUS/events/":
    "events that have been published. The name of such a file is the time, as TZ=UTC date --iso-8601=ns prints " +
    "it, then _ and the topic; its content is the payload. Files may be removed at any time.",
  "BUS/work/": "the work groups and their jobs",
  "BUS/handlers/": "programs that ollie work --handlers runs, each with its options in one of its first lines",
  "BUS/later/": "events that ollie pub --in and --at will publish later",
  "BUS/pruned": "a record of the events that ollie prune and --retain have removed",
};
