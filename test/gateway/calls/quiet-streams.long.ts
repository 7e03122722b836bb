/** A model that thinks for long: the program gets comments meanwhile, and then its answer or its error. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { delta, json, say, type Seen } from '../../support/model/index.ts';
import { startGateway, user } from './setup.ts';

const CASES: Record<
  string,
  { path: string; before?: (seen: Seen) => void; after: (seen: Seen) => void; end: RegExp }
> = {
  'before its headers': {
    path: '/contexts/a',
    after: (seen) => say(seen, 'Yes'),
    end: /Yes.*\[DONE\]/s,
  },
  'in the middle': {
    path: '/contexts/b',
    before: (seen) => delta(seen, { content: 'Well' }),
    after: (seen) => say(seen, 'Yes'),
    end: /Yes.*\[DONE\]/s,
  },
  'in a call that is only passed on': {
    path: '',
    before: (seen) => delta(seen, { content: 'Well' }),
    after: (seen) => say(seen, 'Yes'),
    end: /Yes.*\[DONE\]/s,
  },
  'before a refusal': {
    path: '/contexts/c',
    after: (seen) => json(seen, { error: { code: 'busy', message: 'Later.' } }, 503),
    end: /data: {"error":{"code":"busy","message":"Later\."/,
  },
  'before an answer that is no stream': {
    path: '/contexts/d',
    after: (seen) => say({ ...seen, body: {} }, 'Yes'),
    end: /Yes.*\[DONE\]/s,
  },
};

test('a quiet stream gets a comment', { concurrency: true }, async (t) => {
  const { model, url } = await startGateway();
  const calls = new Map<unknown, Seen>();
  const running = Object.entries(CASES).map(([name, { path, after, end }]) => {
    model.next.push((seen) => {
      calls.set(seen.body['user'], seen);
      CASES[String(seen.body['user'])]?.before?.(seen);
    });
    return t.test(name, async () => {
      const body = JSON.stringify({
        model: 'gpt-4o',
        user: name,
        stream: true,
        messages: [user('Think.')],
      });
      const answer = await fetch(`${url}/v1${path}/chat/completions`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body,
      });
      let text = '';
      for await (const piece of answer.body ?? assert.fail()) {
        const got = Buffer.from(piece).toString();
        text += got;
        if (got.startsWith(':')) after(calls.get(name) ?? assert.fail());
      }
      assert.match(text, end);
    });
  });
  await Promise.all(running);
});
