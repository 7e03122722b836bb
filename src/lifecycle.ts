/**
 * Process lifecycle: command line, signals, start, restart and exit. Exit codes: 0 after a clean stop; 1 after a failure, also
 * of --check or --restore; 2 if the command line, the configuration or the data prevent the start.
 */
import { flushCompileCache } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { checkCommand, readArguments, restoreCommand, trialCommand, type CommandResult } from './admin/index.ts';
import { createTerminalLogger, localUrl } from './telemetry/terminal-log.ts';
import { loadEnvironment, placedMessage, type Environment } from './config/environment.ts';
import type { Settings } from './config/setting-options.ts';
import { ConfigError, loadConfig } from './config/config.ts';
import type { Config } from './config/config.ts';
import { MODEL_ANSWERS_MS } from './base/constants.ts';
import { messageOf, StartError } from './base/errors.ts';
import { setIntervalScale } from './base/jobs/interval-scale.ts';
import { createLogger } from './telemetry/log.ts';
import type { NodeLogger } from './telemetry/log.ts';
import type { Node as RunningNode } from './node.ts';

/** After this time, a stop fails and the process exits. */
export const STOP_MS = 10_000;
/** A stop waits this long for a restart under way. The new node needs the rest of STOP_MS. */
const RESTART_WAIT_MS = 3000;

export async function main(): Promise<void> {
  const invocation = readArguments(process.argv.slice(2));
  switch (invocation.do) {
    case 'start':
      return start(exitOnProblems(environmentOf(invocation), 2), invocation.pretty);
    case 'check':
      return end(await checkCommand(environmentOf(invocation)));
    case 'restore':
      return end(await restoreCommand(invocation.from, exitOnProblems(environmentOf(invocation), 1).variables));
    case 'trial':
      for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(1));
      return end(await trialCommand(invocation.from, runAtExit));
    case 'print':
      process.stdout.write(invocation.text);
      return;
    case 'refuse':
      process.stderr.write(`fastpaca: ${invocation.reason}\n`);
      process.exit(2);
  }
}

function runAtExit(cleanUp: () => void): void {
  process.once('exit', () => {
    try {
      cleanUp();
    } catch (error) {
      process.stderr.write(`fastpaca: ${messageOf(error)}\n`);
    }
  });
}

function environmentOf({ dotenv, settings, warnings = [] }: { readonly dotenv: boolean; readonly settings: Settings; readonly warnings?: readonly string[] }): Environment {
  return loadEnvironment(process.env, { execArgv: process.execArgv, dotenv, settings, warnings });
}

function exitOnProblems(environment: Environment, code: number): Environment {
  for (const problem of environment.problems) process.stderr.write(`fastpaca: ${problem}\n`);
  return environment.problems.length === 0 ? environment : process.exit(code);
}

function end({ out, err, code }: CommandResult): void {
  process.stdout.write(out);
  process.stderr.write(err);
  process.exitCode = code;
}

async function start(environment: Environment, pretty: boolean): Promise<void> {
  let config;
  try {
    config = loadConfig(environment.variables);
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    process.stderr.write(`fastpaca: ${placedMessage(environment, error)}\n`);
    process.exit(2);
  }
  const logger = pretty
    ? createTerminalLogger(config, environment.variables['FASTPACA_LOG_LEVEL'] ? config.logLevel : 'warn')
    : createLogger({ level: config.logLevel, node: config.nodeName });
  for (const file of environment.files) logger.info({ type: 'env_file', file }, 'environment file read');
  for (const reason of environment.warnings) logger.warn({ type: 'setting_overridden', reason }, 'setting without effect');
  // OpenTelemetry's SDK reads its settings from there.
  Object.assign(process.env, config.traces.variables);
  setIntervalScale(process.env['TEST_INTERVAL_SCALE']);
  const runner = new Runner(config, logger);
  process.on('SIGTERM', () => runner.stop('SIGTERM'));
  process.on('SIGINT', () => runner.stop('SIGINT'));
  // Without TLS, SIGHUP ends the process as usual.
  if (config.tls !== null) process.on('SIGHUP', () => runner.reloadTls());
}

/** Runs one node at a time in this process. */
class Runner {
  private readonly config: Config;
  private readonly logger: NodeLogger;
  private node: RunningNode | null = null;
  /** Earlier nodes that still relay answers of models. */
  private readonly retired = new Set<RunningNode>();
  private stopping = false;
  /** Starts and restarts run one after another. A node may request a restart before it has started. */
  private running: Promise<void>;

  constructor(config: Config, logger: NodeLogger) {
    this.config = config;
    this.logger = logger;
    process.on('uncaughtException', (error) => this.fail(error, 'uncaught_exception'));
    process.on('unhandledRejection', (error) => this.fail(error, 'unhandled_rejection'));
    this.running = this.run();
    this.running.catch((error: unknown) => this.fail(error, 'start_failed'));
  }

  stop(signal: string): void {
    if (this.stopping) return;
    this.stopping = true;
    this.logger.info({ type: 'stopping', signal }, 'stopping');
    const ms = STOP_MS + (this.config.upstream === null ? 0 : MODEL_ANSWERS_MS);
    setTimeout(() => this.fail(new Error(`the node did not stop within ${ms} ms`), 'stop_timeout'), ms).unref();
    if (this.node === null) process.exit(0);
    this.closeNodes().then(
      () => {
        this.logger.info({ type: 'stopped' }, 'stopped');
        process.exit(0);
      },
      (error: unknown) => this.fail(error, 'stop_failed'),
    );
  }

  reloadTls(): void {
    void this.node?.reloadTls();
  }

  /** Only the new node of a restart can serve the waiting connections. A slow start is given up, as the first one is. */
  private async closeNodes(): Promise<void> {
    const isSlow = await Promise.race([this.running.then(() => false), sleep(RESTART_WAIT_MS, true)]);
    if (isSlow) {
      this.node?.closePort();
      // It may still start while the retired nodes end their answers.
      this.running.then(() => this.node?.close()).catch((error: unknown) => this.fail(error, 'stop_failed'));
    }
    await Promise.all([this.node, ...this.retired].map((node) => node?.close()));
  }

  private async run(previous?: RunningNode): Promise<void> {
    // Loaded late, because --help needs no database.
    const { Node } = await import('./node.ts');
    try {
      this.node = await Node.start(this.config, this.logger, { fatal: (error) => this.fail(error, 'fatal'), restart: () => this.restart(), previous });
      this.logger.info({ type: 'console', url: `${localUrl(this.config)}/console/` }, 'console available');
      // Node writes the cache at a clean exit, which a killed process never has.
      flushCompileCache();
    } catch (error) {
      if (!(error instanceof StartError)) throw error;
      this.logger.error({ type: 'start_refused', reason: error.message }, error.message);
      process.stderr.write(`fastpaca: ${error.message}\n`);
      process.exit(2);
    }
  }

  private restart(): void {
    this.running = this.running.then(() => this.replaceNode());
    this.running.catch((error: unknown) => this.fail(error, 'restart_failed'));
  }

  private async replaceNode(): Promise<void> {
    const { node } = this;
    if (!node?.canRetire) {
      await node?.close();
      return this.stopping ? undefined : this.run();
    }
    this.retired.add(node);
    await node.retire();
    await this.run(node);
    node.closeWhenIdle().then(
      () => this.retired.delete(node),
      (error: unknown) => this.fail(error, 'restart_failed'),
    );
  }

  private fail(error: unknown, type: string): never {
    this.logger.error({ type, err: error }, 'fatal error, shutting down to protect acknowledged writes');
    process.exit(1);
  }
}
