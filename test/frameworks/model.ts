/** A model with the APIs of Anthropic and OpenAI. It calls a tool once, and remembers a name. */
import { after } from 'node:test';
import { say, serveModel, type ToolCall } from '../support/model/index.ts';

const CALL_PREFIX = 'scripted_call_';

/** Returns its address. It stops after the tests. */
export async function startModel(call: ToolCall): Promise<string> {
  const { origin, close } = await serveModel((seen) => {
    const body = seen.text;
    const name = /My name is (\w+)/.exec(body)?.[1] ?? 'unknown';
    const isAsked = body.includes('What is my name?');
    const isCalling = !isAsked && body.includes(`"${call.name}"`) && !body.includes(CALL_PREFIX);
    const text = isAsked ? `Your name is ${name}.` : `Hello ${name}!`;
    const id = `${isCalling ? CALL_PREFIX : ''}${crypto.randomUUID()}`;
    const tokens = { input_tokens: 1, output_tokens: 1 };
    say(seen, isCalling ? call : text, { id, model: 'mock', tokens });
  });
  after(close);
  return origin;
}
