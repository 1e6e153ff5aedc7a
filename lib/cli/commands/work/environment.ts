/**
 * The environment of a command: that of the worker, with the address of the bus and the fields of the job.
 *
 * @module
 */
import { findBackend, locateBus } from "../../../backends/registry.ts";
import { CA_VARIABLE } from "../../../bus/ca_option.ts";
import type { EventHeaders } from "../../../event/event.ts";
import { wordOfTopic } from "../../../event/topic.ts";
import { cString } from "../../../runtime/libc.ts";
import type { Job } from "../../../work/job.ts";
import type { GivenOptions } from "../../options/args.ts";
import { BUS_VARIABLE } from "../../options/bus.ts";
import { optionalVariable, traceOf } from "../../options/environment.ts";
import { ownEnvironment, type Variable } from "./system.ts";

/** The variables that a worker sets. If the command of another worker has started it, they describe another job. */
const SET_BY_WORKER = /^OLLIE_(?:BUS|CA|TOPIC|ID|ATTEMPT|GROUP|LOCK|HEADER_\w*)=/;

/**
 * Returns the variables that all commands have.
 *
 * @param address the address of the bus, as the user has written it
 * @param given options of its backend
 */
export function workerEnvironment(address: string, given: GivenOptions): Variable[] {
  const inherited = ownEnvironment().filter((variable) => !SET_BY_WORKER.test(new TextDecoder().decode(variable)));
  const ca = given.ca ?? optionalVariable(CA_VARIABLE);
  const trust = typeof ca === "string" && ca !== "" ? [cString(`${CA_VARIABLE}=${absolute(ca)}`)] : [];
  return [...inherited, cString(`${BUS_VARIABLE}=${publicAddress(address)}`), ...trust];
}

/** Returns an address without secrets, which is also valid in another working directory. */
function publicAddress(address: string): string {
  const { path, database } = locateBus(address);
  if (database !== undefined) return `sqlite:${absolute(database)}`;
  if (path !== undefined) return absolute(path);
  const [, socket] = /^unix[:!](.+)$/s.exec(address) ?? [];
  if (socket !== undefined) return `unix:${absolute(socket)}`;
  if (findBackend(address).name !== "hub") return address.replace(/(?<=:\/\/).*@/s, "");
  // A proxy may take a secret in the query.
  return URL.canParse(address) ? Object.assign(new URL(address), { username: "", password: "", search: "" }).href : "";
}

function absolute(path: string): string {
  return path.startsWith("/") ? path : `${Deno.cwd()}/${path}`.replace(/\/\.(?=\/|$)/g, "") || "/";
}

/**
 * Returns all variables of a command.
 *
 * @param shared those that all commands have
 * @param job the job
 */
export function jobEnvironment(shared: readonly Variable[], job: Job): Variable[] {
  const trace = traceOf(job.headers?.traceparent);
  const own = {
    // A script may have put any characters into the topic, and no variable can hold a NUL.
    OLLIE_TOPIC: wordOfTopic(job.topic),
    OLLIE_ID: job.id,
    OLLIE_ATTEMPT: job.attempt,
    OLLIE_GROUP: job.group,
    ...headerVariables(job.headers ?? {}),
    // What the command publishes then belongs to the same trace.
    ...trace === undefined ? {} : { TRACEPARENT: trace },
  };
  const isTrace = (variable: Variable) => new TextDecoder().decode(variable).startsWith("TRACEPARENT=");
  return [
    ...trace === undefined ? shared : shared.filter((variable) => !isTrace(variable)),
    ...Object.entries(own).map(([name, value]) => cString(`${name}=${value}`)),
  ];
}

/**
 * Returns headers as variables. Like nginx, it omits those whose names have other characters than letters, digits and
 * dashes. Otherwise, a publisher could pass `published_by` off as the `published-by` that a server sets.
 */
function headerVariables(headers: EventHeaders): Record<string, string> {
  const plain = Object.entries(headers).filter(([name]) => /^[a-z\d-]+$/.test(name));
  return Object.fromEntries(
    plain.map(([name, value]) => [`OLLIE_HEADER_${name.toUpperCase().replaceAll("-", "_")}`, value]),
  );
}
