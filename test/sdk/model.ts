/**
 * An OpenAI-compatible model that remembers names: both APIs that OpenAI's packages and frameworks call.
 * Run as a program, it prints its base URL, for OPENAI_BASE_URL.
 */
import { randomUUID } from 'node:crypto';
import { json, say, serveModel } from '../support/model/index.ts';

/** `text`: the conversation as JSON. */
function answerTo(text: string): string {
  const name = /My name is (\w+)/.exec(text)?.[1] ?? 'unknown to me';
  return text.includes('What is my name?') ? `Your name is ${name}.` : `Hello ${name}!`;
}

export function startModel() {
  return serveModel((seen) => {
    if (!['/v1/chat/completions', '/v1/responses'].includes(seen.url)) return json(seen, {}, 404);
    const text = answerTo(JSON.stringify(seen.body['messages'] ?? seen.body['input']));
    say(seen, text, { id: randomUUID(), model: 'fake', tokens: { input_tokens: 1, output_tokens: 1 } });
  });
}

if (import.meta.main) console.log((await startModel()).url);
