/**
 * Programs of the Messages API that know only a base URL. Each asks all questions, with a tool and
 * streaming, and returns its conversation in the layout of its own library.
 */
import { createAnthropic } from '@ai-sdk/anthropic';
import Anthropic from '@anthropic-ai/sdk';
import { isStepCount, streamText, type ModelMessage } from 'ai';
import { z } from 'zod';
import type { Task } from './gateway-programs.ts';
import { python } from './python.ts';

export interface MessagesTask extends Task {
  /** If false, a request has only what is new. */
  readonly sendsHistory: boolean;
}

const system = 'You help the customers of a bicycle shop.';
const [name, description] = ['find_order', 'Finds an order by its number.'];
const schema = z.object({ order: z.string() });
const apiKey = 'none';
const ANSWER_TOKENS_MAX = 100;

async function anthropic(task: MessagesTask): Promise<unknown> {
  const client = new Anthropic({ baseURL: task.baseURL, apiKey, maxRetries: 0 });
  const tools = [{ name, description, input_schema: z.toJSONSchema(schema) as never }];
  const settings = { model: task.model, max_tokens: ANSWER_TOKENS_MAX, system, tools };
  const messages: Anthropic.MessageParam[] = [];
  for (const question of task.questions) {
    let content: Anthropic.MessageParam['content'] = question;
    while (content.length > 0) {
      messages.push({ role: 'user', content });
      const sent = task.sendsHistory ? messages : messages.slice(-1);
      const answer = await client.messages.stream({ ...settings, messages: sent }).finalMessage();
      messages.push({ role: 'assistant', content: answer.content });
      content = answer.content
        .filter((block) => block.type === 'tool_use')
        .map(({ id }) => ({ type: 'tool_result', tool_use_id: id, content: task.result }));
    }
  }
  return messages;
}

async function aiSdk(task: MessagesTask): Promise<unknown> {
  const settings = {
    model: createAnthropic({ baseURL: `${task.baseURL}/v1`, apiKey })(task.model),
    system,
    tools: { [name]: { description, inputSchema: schema, execute: async () => task.result } },
    stopWhen: isStepCount(2),
    maxOutputTokens: ANSWER_TOKENS_MAX,
    maxRetries: 0,
  };
  const messages: ModelMessage[] = [];
  for (const content of task.questions) {
    messages.push({ role: 'user', content });
    const sent = task.sendsHistory ? messages : messages.slice(-1);
    const answer = streamText({ ...settings, messages: sent });
    for await (const part of answer.fullStream) if (part.type === 'error') throw part.error;
    messages.push(...(await answer.responseMessages));
  }
  return messages;
}

export const PROGRAMS: Record<string, (task: MessagesTask) => Promise<unknown>> = {
  "Anthropic's package for JavaScript": anthropic,
  "Anthropic's package for Python": (task) => python(['anthropic_program.py'], task),
  'the AI SDK': aiSdk,
};
