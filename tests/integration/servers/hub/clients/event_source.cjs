// Reads a hub's event stream with npm `eventsource`, which reconnects by itself. Prints each envelope.
// Its arguments are the URL, and perhaps the path of another version of the package.
const { EventSource } = require(process.argv[3] ?? "eventsource");

const source = new EventSource(process.argv[2]);
source.onopen = () => console.log("open");
source.onmessage = ({ data }) => console.log(data);
source.addEventListener("__error", ({ data }) => console.log("missed", data));

// Version 5 lets the process exit while it waits to reconnect.
setInterval(() => {}, 60_000);
