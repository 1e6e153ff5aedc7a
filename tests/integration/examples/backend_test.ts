/** The backend of examples/backend passes the conformance suite. Its own test file registers the tests. */
import "../../../examples/backend/array_bus_test.ts";
