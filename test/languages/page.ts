/** Runs the code of docs/frameworks/other-languages.md against a node, in a folder of its own. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { call, startCluster } from '../support/processes.ts';
import { ROOT } from '../support/programs.ts';
import { installed, LAZY_GC, tool, TOOLS } from '../support/tools.ts';

const PAGE = readFileSync(join(ROOT, 'docs/frameworks/other-languages.md'), 'utf8');
/** Flags of Go's compiler: no optimisation, no inlining, no data for debuggers. */
const PLAIN = '-N -l -dwarf=false';

export type Site = Awaited<ReturnType<typeof startSite>>;

/** The folder begins as a copy of `language`, which is beside this file. */
export async function startSite(language: 'go' | 'java') {
  const cluster = await startCluster(1, { FASTPACA_UPSTREAM_URL: 'echo' });
  const { url } = cluster.node(0);
  const dir = join(cluster.dir, language);
  cpSync(join(import.meta.dirname, language), dir, { recursive: true });
  const env = language === 'go' ? goEnvironment() : javaEnvironment();

  /** The page's block in this language, with the node's address. */
  function block(name: string): string {
    const [, code = ''] =
      new RegExp(`^\`\`\`${name}\n(.*?)^\`\`\``, 'ms').exec(PAGE) ?? assert.fail();
    return code.replaceAll('localhost:4000', new URL(url).host);
  }

  function command(start: string): string {
    const lines = block('sh').split('\n');
    return lines.find((line) => line.startsWith(start)) ?? assert.fail(start);
  }

  /** Resolves to the output. A failed command rejects with it. */
  async function run(...lines: string[]): Promise<string> {
    const options = { cwd: dir, env: { ...env, HOME: dir, FASTPACA_URL: url } };
    const ended = promisify(execFile)('bash', ['-ec', lines.join('\n')], options);
    // Spring logs its errors to standard output.
    return (await ended.catch((error) => assert.fail(`${error.message}${error.stdout}`))).stdout;
  }

  function write(path: string, text: string): void {
    mkdirSync(dirname(join(dir, path)), { recursive: true });
    writeFileSync(join(dir, path), text);
  }

  return { url, block, command, run, write };
}

function goEnvironment(): Record<string, string> {
  const modules = installed('oapi-codegen', join(TOOLS, 'go-modules'));
  return {
    PATH: `${dirname(tool('go'))}:${modules}/bin:/usr/bin:/bin`,
    GOPATH: modules,
    GOCACHE: join(modules, 'cache'),
    ...LAZY_GC,
    // Optimising these two large packages would take most of the time.
    GOFLAGS: `-trimpath '-gcflags=github.com/openai/...=${PLAIN}' '-gcflags=languages/...=${PLAIN}'`,
    GOPROXY: 'off',
    CGO_ENABLED: '0',
  };
}

function javaEnvironment(): Record<string, string> {
  return {
    PATH: `${dirname(tool('javac'))}:/usr/bin:/bin`,
    LIBRARIES: installed('openapi-generator', join(TOOLS, 'java')),
    // Short programs lose more time to the optimising compiler than they gain.
    JAVA_TOOL_OPTIONS: '-XX:TieredStopAtLevel=1 -XX:+UseSerialGC',
  };
}

/** The page's programs ask the gateway one question, in the name of a user. */
export async function assertChatStored({ url }: Site, printed: string): Promise<void> {
  assert.match(printed, /This is echo/);
  const { json } = await call(`${url}/v1/contexts?metadata=app=support&metadata=user_id=u-17`);
  const chats = json['contexts'] as { message_count: number }[];
  assert.deepEqual(
    chats.map((chat) => chat.message_count),
    [2],
  );
}

/** Output of the program that each generated client runs. */
const SCENARIO = `created: 201
tool loop: version 4, 4 messages
append: seq 5, tokens 77, repeated: seq 5, replayed: true
window: user assistant tool assistant user
window of a write: 6 messages
put: budget 5000, team red, model gpt-4o, ttl 3600, strategy skip_parts
error: 409 conflict, found 6
listed: red/1
erased: 204, left: blue/1
`;

export async function assertScenario({ url }: Site, printed: string): Promise<void> {
  assert.equal(printed, SCENARIO);
  const { json } = await call(`${url}/v1/contexts/blue%2F1/messages`);
  const [message] = json['messages'] as { parts: unknown }[];
  assert.deepEqual(message?.parts, [{ type: 'text', text: 'Hi' }], 'unset fields are not stored');
}
