/** Command line of the server, and offline work on data directories. Imports neither http nor streams. */
export { loadEnvironment, placedMessage } from './environment.ts';
export type { Environment } from './environment.ts';
export { checkCommand, readArguments, restoreCommand } from './server-commands.ts';
export type { CommandResult } from './server-commands.ts';
export { optionOf, takeSettings } from './setting-options.ts';
export type { Settings } from './setting-options.ts';
export { createTerminalLogger, localUrl } from './terminal-log.ts';
