/**
 * The main tests again, on the `nats-server` of the distribution. That of Debian 12 is 2.9, the oldest that Ollie
 * supports.
 */
import { NatsServer } from "./nats_server.ts";

// Each test file has its own copy of the modules.
NatsServer.program = "nats-server";
await import("./conformance_test.ts");
await import("./dead_jobs_test.ts");
await import("./expiry_test.ts");
await import("./period_test.ts");
await import("./retention_test.ts");
await import("./stream_search_test.ts");
await import("./subjects_test.ts");
await import("./work_groups_test.ts");
