/** A wrong key or model shows in the job, `doctor` and the alert's metric, and quotes no secret. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { startNode } from '../../cli/setup.ts';
import { json, say, serveModel } from '../../support/model/index.ts';
import { call, until } from '../../support/processes.ts';

test('a refusal of the upstream is shown until it has ended', async (t) => {
  let status = 401;
  const upstream = await serveModel((seen) => {
    const message = `Refused ${seen.url} with ${seen.headers.authorization}`;
    if (status === 200) say(seen, 'Facts were told.');
    else json(seen, { error: { message } }, status);
  });
  t.after(upstream.close);
  const { node, cli } = await startNode(undefined, {
    FASTPACA_UPSTREAM_URL: `${upstream.url}?key=hunter2`,
    FASTPACA_UPSTREAM_KEY: 'sk-hunter2',
    FASTPACA_SUMMARY_MODEL: 'misspelt',
    FASTPACA_LOG_LEVEL: 'trace',
  });
  const shown: string[] = [];
  const read = async (path: string): Promise<string> => {
    const { text } = await call(`${node.url}${path}`);
    shown.push(text);
    return text;
  };
  const messages = Array.from({ length: 20 }, (_, i) => ({
    role: i % 2 === 0 ? 'user' : 'assistant',
    content: `Fact ${i}. `.repeat(30),
  }));
  const create = { token_budget: 1000, policy: { strategy: 'summary' } };
  await call(`${node.url}/v1/contexts/chat/messages`, 'POST', { messages, create });

  for (const [refusal, cause, args] of [
    [401, /401: check FASTPACA_UPSTREAM_KEY/, []],
    [404, /404: check the model.*misspelt/, ['--all']],
  ] as const) {
    status = refusal;
    await until('the cause', async () => cause.test(await read('/v1/cluster/jobs')));
    assert.match(await read('/metrics'), /^fastpaca_job_failing{name="summaries"} 1$/m);
    const { code, out, err } = await cli('doctor', ...args);
    assert.match(out, cause);
    assert.equal(code, 1);
    shown.push(out, err);
  }

  status = 200;
  await until('the summary', async () =>
    /^fastpaca_job_failing{name="summaries"} 0$/m.test(await read('/metrics')),
  );
  assert.equal((await cli('doctor')).code, 0);
  assert.match(await read('/v1/contexts/chat/costs'), /summary-/);
  const log = readFileSync(node.logFile, 'utf8');
  assert.match(log, /summary_failed/);
  assert.doesNotMatch([...shown, log].join('\n'), /hunter2/);
});
