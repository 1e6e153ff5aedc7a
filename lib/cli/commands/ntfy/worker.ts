/**
 * The worker of `ollie ntfy`, which serves the clients. It has fewer permissions than the command.
 *
 * @module
 */
import { serveNtfy } from "../../../ntfy/serve.ts";
import { serveNetwork } from "../../sandbox/network_worker.ts";

serveNetwork("ollie ntfy", serveNtfy);
