/** Command line of the server, and offline work on data directories. Imports neither http nor streams. */
export { checkCommand, readArguments, restoreCommand, trialCommand } from './server-commands.ts';
export type { CommandResult } from './server-commands.ts';
