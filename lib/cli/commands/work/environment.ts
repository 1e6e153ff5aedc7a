/**
 * The environment of a command: that of the worker, with the address of the bus and the fields of the job.
 *
 * @module
 */
import { findBackend } from "../../../backends/registry.ts";
import type { BusLocation } from "../../../core/bus/backend.ts";
import { CA_VARIABLE } from "../../../core/bus/ca_option.ts";
import type { EventHeaders } from "../../../core/event/event.ts";
import { sanitizeTopic } from "../../../core/event/topic.ts";
import type { RawJob } from "../../../core/work/job.ts";
import { toCString } from "../../../platform/runtime/libc.ts";
import type { BackendFlags } from "../../options/args.ts";
import { BUS_VARIABLE } from "../../options/bus.ts";
import { parseTraceparent, readOptionalEnv } from "../../options/environment.ts";
import { type EnvironmentEntry, readEnvironment } from "./system.ts";

/** The variables that a worker sets. If the command of another worker has started it, they describe another job. */
const SET_BY_WORKER = /^OLLIE_(?:BUS|CA|TOPIC|ID|TIME|ATTEMPT|GROUP|LOCK|DELAY_FILE|HEADER_\w*)=/;

/**
 * Returns the environment variables that the commands of all jobs share.
 *
 * @param address the address of the bus, as given on the command line
 */
export function buildWorkerEnvironment(
  address: string,
  location: BusLocation | undefined,
  backendFlags: BackendFlags,
): EnvironmentEntry[] {
  const inherited = readEnvironment().filter((variable) => !SET_BY_WORKER.test(new TextDecoder().decode(variable)));
  const ca = backendFlags.ca ?? readOptionalEnv(CA_VARIABLE);
  const caVariables = typeof ca === "string" && ca !== "" ? [toCString(`${CA_VARIABLE}=${toAbsolutePath(ca)}`)] : [];
  const publicAddress = location?.resolveAddress() ?? removeSecrets(address);
  return [...inherited, toCString(`${BUS_VARIABLE}=${publicAddress}`), ...caVariables];
}

/** Returns the address of a server without its secrets. */
function removeSecrets(address: string): string {
  if (findBackend(address).name !== "hub") return address.replace(/(?<=:\/\/).*@/s, "");
  // A proxy may take a secret in the query.
  return URL.canParse(address) ? Object.assign(new URL(address), { username: "", password: "", search: "" }).href : "";
}

function toAbsolutePath(path: string): string {
  return path.startsWith("/") ? path : `${Deno.cwd()}/${path}`.replace(/\/\.(?=\/|$)/g, "") || "/";
}

/** Returns the environment of a persistent command. */
export function buildGroupEnvironment(shared: readonly EnvironmentEntry[], group: string): EnvironmentEntry[] {
  return [...shared, toCString(`OLLIE_GROUP=${group}`)];
}

/** Returns the environment of a batch's command, which finds the other fields of its jobs in its input. */
export function buildBatchEnvironment(
  shared: readonly EnvironmentEntry[],
  { attempt, group }: RawJob,
): EnvironmentEntry[] {
  return [...buildGroupEnvironment(shared, group), toCString(`OLLIE_ATTEMPT=${attempt}`)];
}

/** Returns the environment of one job's command: the shared variables and those of the job. */
export function buildJobEnvironment(shared: readonly EnvironmentEntry[], job: RawJob): EnvironmentEntry[] {
  const trace = parseTraceparent(job.headers?.traceparent);
  const jobVariables = {
    // A script may have put any characters into the topic, and no variable can hold a NUL.
    OLLIE_TOPIC: sanitizeTopic(job.topic),
    OLLIE_ID: job.id,
    OLLIE_TIME: job.time,
    OLLIE_ATTEMPT: job.attempt,
    OLLIE_GROUP: job.group,
    ...headersToVariables(job.headers ?? {}),
    // The events that the command publishes then belong to the same trace.
    ...trace === undefined ? {} : { TRACEPARENT: trace },
  };
  const isTrace = (variable: EnvironmentEntry) => new TextDecoder().decode(variable).startsWith("TRACEPARENT=");
  return [
    ...trace === undefined ? shared : shared.filter((variable) => !isTrace(variable)),
    ...Object.entries(jobVariables).map(([name, value]) => toCString(`${name}=${value}`)),
  ];
}

/**
 * Returns headers as variables. Like nginx, it omits those whose names have other characters than letters, digits and
 * dashes. Otherwise, a publisher could pass `published_by` off as the `published-by` that a server sets.
 */
function headersToVariables(headers: EventHeaders): Record<string, string> {
  const safeHeaders = Object.entries(headers).filter(([name]) => /^[a-z\d-]+$/.test(name));
  return Object.fromEntries(
    safeHeaders.map(([name, value]) => [`OLLIE_HEADER_${name.toUpperCase().replaceAll("-", "_")}`, value]),
  );
}
