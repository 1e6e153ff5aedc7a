/**
 * Enables recurring events in a program, also once it is bundled or compiled.
 *
 * @module
 */
import { importCroner } from "./croner.ts";
import { cronerLoader } from "./croner_loader.ts";

cronerLoader.load = importCroner;
