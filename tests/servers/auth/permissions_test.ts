/** The whole table of who may do what. Each part is beside the tests of its interface. */
import "../hub/routes/permissions_test.ts";
import "../hub/session/permissions_test.ts";
import "../mqtt/permissions_test.ts";
import "../ntfy/permissions_test.ts";
