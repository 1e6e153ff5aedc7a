/**
 * The worker of `ollie mqtt`, which serves the clients. It has fewer permissions than the command.
 *
 * @module
 */
import { serveMqtt } from "../../../mqtt/serve.ts";
import { serveNetwork } from "../../sandbox/network_worker.ts";

serveNetwork("ollie mqtt", serveMqtt);
