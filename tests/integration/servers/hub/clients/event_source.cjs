// Reads a hub's event stream with npm `eventsource`, which reconnects by itself. Prints each envelope.
const { EventSource } = require("eventsource");

const source = new EventSource(process.argv[2]);
source.onopen = () => console.log("open");
source.onmessage = ({ data }) => console.log(data);
source.addEventListener("__error", ({ data }) => console.log("missed", data));
