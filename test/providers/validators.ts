/** Random windows before the validators of google-genai and botocore. */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import * as fc from 'fast-check';
import { breakpointsFor } from '../../src/providers/index.ts';
import { renderFor } from '../../src/providers/provider-formats.ts';
import { MemoryRows } from '../support/contexts-fixture.ts';
import { ROOT } from '../support/programs.ts';
import { tool } from '../support/tools.ts';
import { anyHistory } from './histories.ts';
import { RULES, requestOf } from './rules/index.ts';

export type Judged = readonly [provider: 'gemini' | 'bedrock', system: unknown, messages: unknown];

/** `count` windows for each format that are not empty. Every other one has cache marks. */
export async function* randomWindows(count: number, seed: number): AsyncGenerator<Judged> {
  for (let made = 0, next = seed; made < count; next++) {
    const [[history, budget] = [[], 0]] = await fc.sample(fc.tuple(anyHistory, fc.nat(400)), {
      numRuns: 1,
      seed: next,
    });
    const rows = new MemoryRows();
    for (const command of history) {
      rows.run(command);
      const { elements } = made % 3 === 0 ? rows.window(budget) : rows.window(null, true);
      const windows = (['gemini', 'bedrock'] as const).map((provider): Judged => {
        const { system, messages } = renderFor(provider, elements);
        const window = {
          system,
          count: messages.length,
          message: (i: number) => messages[i] ?? '',
          containing: () => [],
        };
        const marks =
          made % 2 === 0
            ? null
            : breakpointsFor(window, { provider, ttl: '1h', context: 'c', model: '' });
        const request = requestOf({
          system: marks?.system ?? system,
          messages: messages.map((message, i) => marks?.messages.get(i) ?? message),
        });
        RULES[provider](request);
        return [provider, request.system ?? null, request.messages];
      });
      if (made === count || windows.some(([, , messages]) => String(messages) === '')) continue;
      made++;
      yield* windows;
    }
  }
}

/** The validators' refusals, and the number of windows that they read. */
export async function validate(
  windows: Iterable<Judged> | AsyncIterable<Judged>,
): Promise<{ refusals: string[]; count: number }> {
  const python = spawn(tool('python', 'python'), [join(import.meta.dirname, 'validators.py')], {
    env: { PYTHONPATH: join(ROOT, 'sdk/python/src'), PYTHONUTF8: '1' },
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  async function* lines(): AsyncGenerator<string> {
    for await (const window of windows) yield `${JSON.stringify(window)}\n`;
  }
  const [output] = await Promise.all([text(python.stdout), pipeline(lines, python.stdin)]);
  const refusals = output.trim().split('\n');
  return { count: Number(refusals.pop()), refusals };
}
