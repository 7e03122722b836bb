/** Codex with a provider of its own, in a repository with an AGENTS.md. */
import { join } from 'node:path';
import type { Answer } from '../support/model/index.ts';
import { installed, TOOLS } from '../support/tools.ts';
import { itemsOf, textOf, type Body } from './requests.ts';
import { sourceFiles, type Launch } from './workspace.ts';

export const TASK = 'Read the files and check the prices.';
export const RULE = 'Never change a price without a test.';

const PROGRAM = join(TOOLS, 'programs/node_modules/@openai/codex/bin/codex.js');

/** Codex tells the model of these, and they differ in each run. */
const VARYING = [
  /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/g,
  /(?<=Chunk ID: )\w+/g,
  /(?<=Wall time: )[\d.]+/g,
  /(?<=<current_date>)[\d-]+/g,
  /(?<=nickname\\":\\")[^\\]+/g,
  /(?<=<subagents>)[^<]+/g,
];

export function steady(text: string): string {
  const body: Body & { client_metadata: object } = JSON.parse(text);
  // Codex announces the end of a subagent in whichever step comes next.
  const input = itemsOf(body).filter((item) => !textOf(item).startsWith('<subagent_notification>'));
  // These fields have ids and times, and come in any order.
  const client_metadata = Object.keys(body.client_metadata).toSorted();
  const ordered = JSON.stringify({ ...body, input, client_metadata });
  return VARYING.reduce((rest, pattern) => rest.replace(pattern, 'varies'), ordered);
}

export function readFile(number: number): Answer {
  return { name: 'exec_command', arguments: { cmd: `cat f${number}.py`, login: false } };
}

/** `settings` are further lines for the top of config.toml. */
export function launchCodex(baseUrl: string, settings = ''): Launch {
  const config = `
model = "gpt-5.5"
model_provider = "fastpaca"
check_for_update_on_startup = false
web_search = "disabled"
${settings}

[model_providers.fastpaca]
name = "fastpaca"
base_url = "${baseUrl}"
env_key = "FASTPACA_API_KEY"
wire_api = "responses"

[analytics]
enabled = false

[features]
apps = false
plugins = false
remote_plugin = false
daemon_auto_start = false
unbounded_connection_retries = false
`;
  return {
    command: process.execPath,
    args: [installed('Codex', PROGRAM), 'exec', TASK],
    env: { FASTPACA_API_KEY: 'none' },
    files: { ...sourceFiles(30), 'repo/AGENTS.md': RULE, 'home/.codex/config.toml': config },
  };
}
