/** The Claude Agent SDK with the prompt of Claude Code, in a repository with a CLAUDE.md. */
import { join } from 'node:path';
import type { Answer } from '../support/model/index.ts';
import { installed, TOOLS } from '../support/tools.ts';
import { sourceFiles, type Launch } from './workspace.ts';

export const TASK = 'Read the files and check the prices.';
export const RULE = 'Never change a price without a test.';
export const TITLE = '{"title":"Check of the prices"}';
export const SESSION_HEADER = 'x-claude-code-session-id';

const SDK = join(TOOLS, 'programs/node_modules/@anthropic-ai/claude-agent-sdk/sdk.mjs');

/** Claude Code tells the model of these, and they differ in each run. */
const VARYING = [
  /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/g,
  /(?<=device_id\\":\\")\w+/g,
  /\ba[0-9a-f]{16}\b/g,
  /(?<=duration_ms: )\d+/g,
  /(?<=Today's date is )[\d-]+/g,
];

export function steady(text: string): string {
  return VARYING.reduce((rest, pattern) => rest.replace(pattern, 'varies'), text);
}

export function readFile(number: number): Answer {
  return { name: 'Read', arguments: { file_path: `f${number}.py` } };
}

export function launchClaude(baseUrl: string, env: Launch['env'] = {}): Launch {
  return {
    command: process.execPath,
    args: [
      join(import.meta.dirname, 'claude-agent-task.ts'),
      installed('The Claude Agent SDK', SDK),
      TASK,
    ],
    // Anthropic's packages add `/v1` themselves.
    env: { ANTHROPIC_BASE_URL: baseUrl.replace(/\/v1$/, ''), ANTHROPIC_API_KEY: 'none', ...env },
    files: { ...sourceFiles(30), 'repo/CLAUDE.md': RULE },
  };
}
