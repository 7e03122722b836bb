/** A reader's terminal: an empty folder, the command `fastpaca`, and ports that stand in for 4000 to 4002. */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { newDirectory } from '../storage/stores.ts';
import { freePort } from '../support/ports.ts';
import { call, until } from '../support/processes.ts';
import { endOnStop, ROOT, writeFastpaca } from '../support/programs.ts';

const SHOWN_PORT = 4000;
const PORTS = 3;
const COMMAND_MS = 120_000;

export class Terminal {
  readonly #folder = newDirectory();
  /** Holds the command, and the variables between two commands. */
  readonly #home = newDirectory();
  readonly #port: number;
  readonly #env: Record<string, string>;
  #server: { child: ChildProcess; closed: Promise<unknown> } | null = null;

  private constructor(port: number, env: Record<string, string>) {
    this.#port = port;
    this.#env = {
      ...env,
      PATH: [this.#home, dirname(process.execPath), process.env['PATH']].join(':'),
      HOME: this.#home,
      PORT: String(port),
      FASTPACA_URL: `http://127.0.0.1:${port}`,
      FASTPACA_HOST: '127.0.0.1',
      FASTPACA_BALLAST_BYTES: '0',
      NODE_COMPILE_CACHE: join(ROOT, 'node_modules/.cache/compile'),
    };
  }

  static async open(env: Record<string, string>): Promise<Terminal> {
    const terminal = new Terminal(await freePort(PORTS), env);
    writeFastpaca(terminal.#home);
    symlinkSync(join(ROOT, 'node_modules'), join(terminal.#folder, 'node_modules'));
    writeFileSync(join(terminal.#home, 'variables'), '');
    // On a terminal, curl shows no progress either.
    writeFileSync(join(terminal.#home, '.curlrc'), 'no-progress-meter');
    return terminal;
  }

  async run(command: string): Promise<{ isOk: boolean; output: string }> {
    const { closed, output } = this.#spawn(
      `trap 'export -p > ~/variables' EXIT\n${command}`,
      COMMAND_MS,
    );
    const [code] = await closed;
    return { isOk: code === 0, output: output() };
  }

  /** Runs a server in place of the last one, until it is ready. */
  async serve(command: string): Promise<void> {
    await this.stop();
    const { child, closed, output } = this.#spawn(command);
    this.#server = { child, closed };
    await until('the node is ready', async () => {
      assert.equal(child.exitCode, null, output());
      const url = `http://127.0.0.1:${this.#port}/health/ready`;
      return (await call(url).catch(() => null))?.status === 200;
    });
  }

  async stop(): Promise<void> {
    const { child, closed } = this.#server ?? {};
    this.#server = null;
    if (child?.pid !== undefined && child.exitCode === null) process.kill(-child.pid, 'SIGINT');
    await closed;
  }

  #spawn(command: string, timeout?: number) {
    const script = `exec 2>&1; set -a -o pipefail; . ~/variables\n${withPorts(command, SHOWN_PORT, this.#port)}`;
    const options = { cwd: this.#folder, env: this.#env, detached: true, timeout };
    const child = spawn('bash', ['-c', script], {
      ...options,
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    endOnStop(child);
    let text = '';
    child.stdout.setEncoding('utf8').on('data', (chunk) => (text += chunk));
    return {
      child,
      closed: once(child, 'close'),
      output: () => withPorts(text, this.#port, SHOWN_PORT),
    };
  }
}

function withPorts(text: string, from: number, to: number): string {
  return text.replaceAll(/(?<=(?:localhost|127\.0\.0\.1):)\d+/g, (port) => {
    const offset = Number(port) - from;
    return offset >= 0 && offset < PORTS ? String(to + offset) : port;
  });
}
