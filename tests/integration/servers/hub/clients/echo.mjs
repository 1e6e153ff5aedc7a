// Publishes one event with a Spoke, and prints it when it comes back.
import process from "node:process";
import { Spoke } from "../../../../../lib/spoke/mod.ts";

const spoke = new Spoke(process.argv[2]);
spoke.addEventListener("color", ({ detail }) => {
  console.log(detail);
  spoke.close();
});
spoke.dispatchEvent(new CustomEvent("color", { detail: "red" }));
