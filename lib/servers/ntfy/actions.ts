/**
 * Reads the action buttons of a message. A client writes them as JSON, or in a short form such as
 * `view, Open, https://example.com, clear=true; copy, Copy code, 1234`.
 *
 * @see https://docs.ntfy.sh/publish/#action-buttons
 * @module
 */
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { NtfyError } from "./error.ts";
import { parseBoolean } from "./parameters.ts";

/** The kinds of actions, each with the field that it needs besides its label. */
const REQUIRED_MEMBER_BY_KIND = new Map<string, "url" | "value" | undefined>([
  ["view", "url"],
  ["http", "url"],
  ["copy", "value"],
  ["broadcast", undefined],
]);

const TEXT_MEMBERS = ["action", "label", "url", "method", "body", "intent", "value"] as const;
const MAP_MEMBERS = ["headers", "extras"] as const;

const MAX_ACTIONS = 3;

/** One button. */
export type Action =
  & { clear: boolean }
  & { [_ in typeof TEXT_MEMBERS[number]]?: string }
  & { [_ in typeof MAP_MEMBERS[number]]?: Record<string, string> };

/** A field of an action as the short form has it, such as `headers.Accept=text/plain`. The first three need no key. */
type Field = readonly [key: string | undefined, value: string];

/**
 * Parses the actions of a message, in JSON or in ntfy's short form. The text is at most as long as a header of an
 * event.
 *
 * @throws {NtfyError} If the text is malformed, or an action is incomplete.
 */
export function parseActions(text: string): Action[] {
  const actions = text.startsWith("[") ? parseJsonForm(text) : parseShortForm(text);
  if (actions.length > MAX_ACTIONS) {
    throw createActionsError(`there are ${actions.length}; send ${MAX_ACTIONS} at most`);
  }
  return actions.map(toAction);
}

function parseShortForm(text: string): Field[][] {
  const actions: Field[][] = [];
  let rest = text;
  const consume = (pattern: RegExp) => {
    const match = pattern.exec(rest);
    rest = rest.slice(match?.[0].length).trimStart();
    return match ?? [];
  };
  while (rest !== "") {
    const fields: Field[] = [];
    do {
      const [, key] = consume(/^([-.\w]+)\s*=/);
      const [, quote, quoted] = consume(/^(["'])(.*?)(?<!\\)\1/s);
      const [plain = ""] = quoted === undefined ? consume(/^[^,;"'][^,;]*/) : [];
      if (/^[^,;]/.test(rest)) {
        throw createActionsError("a quote is not closed, or text follows it; put quotes around the value");
      }
      fields.push([key, quoted?.replaceAll(`\\${quote}`, quote) ?? plain.trim()]);
    } while (consume(/^[,;]/)[0] === ",");
    actions.push(fields);
  }
  return actions;
}

function parseJsonForm(text: string): Field[][] {
  const actions: unknown[] | undefined = tryOrUndefined(() => JSON.parse(text));
  if (actions === undefined) throw createActionsError("they begin with [ but are not JSON; send an array of objects");
  return actions.map((action) => Object.entries(action ?? {}).flatMap(([key, value]) => memberToFields(key, value)));
}

/** Converts a field of an action in JSON. As ntfy does, it skips unknown fields, such as `id`. */
function memberToFields(key: string, value: unknown): Field[] {
  const name = key.toLowerCase();
  if (value === null) return [];
  if (isOneOf(MAP_MEMBERS, name) && typeof value === "object") {
    return Object.entries(value).map(([inner, text]) => toField(`${name}.${inner}`, text));
  }
  return name === "clear" || isOneOf([...TEXT_MEMBERS, ...MAP_MEMBERS], name) ? [toField(name, value)] : [];
}

function toField(key: string, value: unknown): Field {
  if (typeof value !== "object") return [key, String(value)];
  throw createActionsError(`${JSON.stringify(key)} is not a string; write it in quotes`);
}

function toAction(fields: readonly Field[]): Action {
  const action: Action = { clear: false };
  for (const [index, [key, value]] of fields.entries()) {
    const name = key ?? ["action", "label", REQUIRED_MEMBER_BY_KIND.get(action.action?.toLowerCase() ?? "")][index];
    // The value is not shown, since it may be the credential of an HTTP action.
    if (name === undefined) {
      throw createActionsError(`value ${index + 1} has no key; write KEY=VALUE, or put quotes around commas`);
    }
    setMember(action, name, value);
  }
  const kind = action.action = action.action?.toLowerCase() ?? "";
  action.method = action.method?.toUpperCase();
  if (!REQUIRED_MEMBER_BY_KIND.has(kind)) {
    throw createActionsError(`${JSON.stringify(kind)} is not an action; use view, http, broadcast or copy`);
  }
  for (const member of ["label", REQUIRED_MEMBER_BY_KIND.get(kind)] as const) {
    if (member !== undefined && action[member] === undefined) {
      throw createActionsError(`${kind} has no ${member}; add one`);
    }
  }
  if (kind === "http" && action.body !== undefined && ["GET", "HEAD"].includes(action.method ?? "")) {
    throw createActionsError(`a ${action.method} request cannot have a body; leave it out, or use POST`);
  }
  return action;
}

function setMember(action: Action, key: string, value: string): void {
  const name = key.toLowerCase();
  const map = MAP_MEMBERS.find((map) => key.startsWith(`${map}.`));
  if (map !== undefined) {
    const members = action[map] ??= {};
    members[key.slice(map.length + 1)] = value;
  } else if (isOneOf(TEXT_MEMBERS, name)) {
    action[name] = value || undefined;
  } else if (name === "clear") {
    const clear = parseBoolean(value);
    if (clear === undefined) throw createActionsError(`clear is ${JSON.stringify(value)}; use true or false`);
    action.clear = clear;
  } else {
    throw createActionsError(
      `${JSON.stringify(key)} is not a key; use ${TEXT_MEMBERS.join(", ")}, clear, headers.X or extras.X`,
    );
  }
}

function isOneOf<Name extends string>(names: readonly Name[], text: string): text is Name {
  return names.some((name) => name === text);
}

function createActionsError(reason: string): NtfyError {
  return new NtfyError("actions", `cannot read the actions: ${reason}`);
}
