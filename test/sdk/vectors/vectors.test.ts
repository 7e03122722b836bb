/** Routing, retries and the renewal of drafts, by the vectors that the Python client also follows. */
import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { startWriter } from '../../../sdk/src/adapters/ai-sdk/drafts.ts';
import { createClient, type Client, type FastpacaError } from '../../../sdk/src/index.ts';
import vectors from './vectors.json' with { type: 'json' };

interface Step {
  readonly call: string;
  readonly context?: string;
  readonly after?: number;
  readonly answers: readonly string[];
  readonly asked: string;
  readonly error?: string;
  readonly says?: string;
  readonly seconds?: number;
}

const ANSWERS: Record<string, ResponseInit & { body: object }> = vectors.answers;
const CALLS: Record<string, (client: Client, id: string) => Promise<unknown>> = {
  read: (client, id) => client.context(id).info(),
  append: (client, id) => client.context(id).append({ role: 'user', content: 'Hi' }),
  compact: (client, id) => client.context(id).compact([]),
  guarded: (client, id) => client.context(id).compact([], { if_version: 1 }),
  clear: (client, id) => client.deleteContext(id, { purge: true, keep_id: true }),
  follow: (client, id) => client.context(id).draft('d').stream().next(),
};

function answerOf(name = ''): Response {
  if (name === 'lost') throw new TypeError('fetch failed');
  if (name === 'refused') throw new TypeError('fetch failed', { cause: { code: 'ECONNREFUSED' } });
  const { body, ...init } = ANSWERS[name] ?? assert.fail(name);
  return Response.json(body, init);
}

function stopClock(t: TestContext): void {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  t.mock.method(performance, 'now', Date.now);
  t.mock.method(Math, 'random', () => 0);
}

for (const { name, nodes, has_tokens, steps } of vectors.calls) {
  test(name, async (t) => {
    stopClock(t);
    let [answers, asked, tokens] = [[] as readonly string[], '', 0];
    const client = createClient({
      baseUrl: [...nodes].map((node) => `http://127.0.0.1/${node}`),
      apiKey: has_tokens ? () => `token-${tokens++}` : 'key',
      retries: 3,
      fetch: async (url) => {
        asked += new URL(String(url)).pathname[1];
        return answerOf(answers[asked.length - 1] ?? answers.at(-1));
      },
    });
    for (const step of steps as readonly Step[]) {
      [answers, asked] = [step.answers, ''];
      t.mock.timers.tick(1000 * (step.after ?? 0));
      const startedAt = Date.now();
      const call = CALLS[step.call] ?? assert.fail(step.call);
      const ending = call(client, step.context ?? 'c').then(
        () => null,
        (error: FastpacaError) => error,
      );
      while ((await Promise.race([ending, setImmediate('waits')])) === 'waits') {
        t.mock.timers.tick(1000);
      }
      const error = await ending;
      assert.deepEqual(
        [asked, error && `${error.code} ${error.outcome}`, (Date.now() - startedAt) / 1000],
        [step.asked, step.error ?? null, step.seconds ?? 0],
      );
      if (step.says !== undefined) assert.match(String(error), new RegExp(step.says));
    }
  });
}

for (const { name, answer, from = 25, ...expected } of vectors.drafts) {
  test(name, async (t) => {
    stopClock(t);
    let [polls, posts] = [0, 0];
    const fetch: typeof globalThis.fetch = async (_url, init) => {
      if (init?.method === 'GET') polls++;
      else posts++;
      return answerOf(Date.now() < 1000 * from ? 'open' : answer);
    };
    const client = createClient({ baseUrl: 'http://127.0.0.1', retries: 0, fetch });
    const draft = await client.context('c').draft('d').open();
    for (let second = 0; second < 1000; second++) t.mock.timers.tick(await setImmediate(1000));
    assert.deepEqual({ polls, renewals: posts - 1, stopped: draft.signal.aborted }, expected);
  });
}

/** An open draft. `answer` gets the method and path of each later call. */
async function openDraft(t: TestContext, answer: (call: string) => Response | Promise<Response>) {
  stopClock(t);
  const fetch: typeof globalThis.fetch = async (url, init) => {
    const call = `${init?.method} ${String(url).replace(/.*\/c/, '')}`;
    return call === 'POST /drafts' ? answerOf('open') : answer(call);
  };
  return createClient({ baseUrl: 'http://127.0.0.1', retries: 0, fetch })
    .context('c')
    .draft('d')
    .open();
}

async function passSeconds(t: TestContext, seconds: number): Promise<void> {
  for (let left = seconds; left >= 0; left--) t.mock.timers.tick(await setImmediate(1000));
}

for (const { answer, stopped } of vectors.chunks) {
  test(`a chunk that gets "${answer}" ${stopped ? 'aborts' : 'keeps'} the signal`, async (t) => {
    const draft = await openDraft(t, () => answerOf(answer));
    await assert.rejects(draft.add('chunk').then(() => draft.open()));
    assert.equal(draft.signal.aborted, stopped);
  });
}

test("the writer's own finish or deletion does not abort the signal", async (t) => {
  const slow = Promise.withResolvers<void>();
  const draft = await openDraft(t, async (call) => {
    if (call !== 'GET /drafts') await slow.promise;
    return answerOf('ended');
  });
  const finishing = draft.finish({ role: 'assistant', content: 'Hi' });
  await passSeconds(t, 3);
  slow.resolve();
  await finishing;
  await draft.delete();
  await passSeconds(t, 3);
  assert.equal(draft.signal.aborted, false);
});

for (const [answer, isRefused] of Object.entries({ ended: true, stopping: false })) {
  test(`the AI SDK adapter saves ${isRefused ? 'no' : 'the'} answer if its draft is ${answer}`, async (t) => {
    const writer = startWriter(await openDraft(t, () => answerOf(answer)));
    writer.leave();
    await passSeconds(t, 3);
    assert.deepEqual(
      [writer.signal.aborted, writer.writeRefused.signal.aborted],
      [true, isRefused],
    );
  });
}
