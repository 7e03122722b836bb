/**
 * Programs that know only a base URL and headers. Each asks all questions, with a tool and streaming,
 * and returns its conversation in the layout of its own library.
 */
import { createOpenAI } from '@ai-sdk/openai';
import { tool as langchainTool } from '@langchain/core/tools';
import { MemorySaver } from '@langchain/langgraph';
import { createReactAgent } from '@langchain/langgraph/prebuilt';
import { ChatOpenAI, convertMessagesToCompletionsMessageParams } from '@langchain/openai';
import { Agent, OpenAIProvider, Runner, tool as agentTool } from '@openai/agents';
import { isStepCount, streamText, type LanguageModel, type ModelMessage } from 'ai';
import OpenAI from 'openai';
import { z } from 'zod';
import { python } from './python.ts';

export interface Task {
  readonly baseURL: string;
  readonly model: string;
  readonly questions: readonly string[];
  /** Of the tool. */
  readonly result: string;
}

const system = 'You help the customers of a bicycle shop.';
const [name, description] = ['find_order', 'Finds an order by its number.'];
const schema = z.object({ order: z.string() });
const apiKey = 'none';

async function openai({ baseURL, model, questions, result }: Task): Promise<unknown> {
  const client = new OpenAI({ baseURL, apiKey, maxRetries: 0 });
  const parameters = z.toJSONSchema(schema) as never;
  const find = { name, description, parameters, function: () => result };
  let messages: OpenAI.ChatCompletionMessageParam[] = [{ role: 'system', content: system }];
  for (const content of questions) {
    const runner = client.chat.completions.runTools({
      model,
      messages: [...messages, { role: 'user', content }],
      tools: [{ type: 'function', function: find }],
      stream: true,
    });
    await runner.done();
    ({ messages } = runner);
  }
  return messages;
}

async function aiSdk(model: LanguageModel, { questions, result }: Task): Promise<unknown> {
  const tools = { [name]: { description, inputSchema: schema, execute: async () => result } };
  const messages: ModelMessage[] = [];
  for (const content of questions) {
    messages.push({ role: 'user', content });
    const stopWhen = isStepCount(2);
    const answer = streamText({ model, system, messages, tools, stopWhen, maxRetries: 0 });
    for await (const part of answer.fullStream) if (part.type === 'error') throw part.error;
    messages.push(...(await answer.responseMessages));
  }
  return messages;
}

async function agents({ baseURL, model, questions, result }: Task): Promise<unknown> {
  const modelProvider = new OpenAIProvider({ baseURL, apiKey });
  const runner = new Runner({ modelProvider, tracingDisabled: true });
  const tools = [agentTool({ name, description, parameters: schema, execute: () => result })];
  const agent = new Agent({ name: 'Support', instructions: system, model, tools });
  const items: unknown[] = [];
  let previous = {};
  for (const question of questions) {
    const run = await runner.run(agent, question, { stream: true, ...previous });
    await Array.fromAsync(run);
    await run.completed;
    previous = { previousResponseId: run.lastResponseId };
    items.push(...run.history);
  }
  return items;
}

async function langGraph({ baseURL, model, questions, result }: Task): Promise<unknown> {
  const agent = createReactAgent({
    llm: new ChatOpenAI({ model, apiKey, maxRetries: 0, configuration: { baseURL } }),
    tools: [langchainTool(() => result, { name, description, schema })],
    prompt: system,
    checkpointer: new MemorySaver(),
  });
  const thread = { configurable: { thread_id: 'chat' } };
  for (const content of questions) {
    const input = { messages: [{ role: 'user', content }] };
    await Array.fromAsync(await agent.stream(input, { ...thread, streamMode: 'messages' }));
  }
  return convertMessagesToCompletionsMessageParams((await agent.getState(thread)).values);
}

async function openaiResponses({ baseURL, model, questions, result }: Task): Promise<unknown> {
  const client = new OpenAI({ baseURL, apiKey, maxRetries: 0 });
  const parameters = z.toJSONSchema(schema);
  const tools = [{ type: 'function' as const, name, parameters, strict: true }];
  const items: unknown[] = [];
  for (const content of questions) {
    let input: OpenAI.Responses.ResponseInput = [{ role: 'user', content }];
    while (input.length > 0) {
      const { output } = await client.responses.stream({ model, input, tools }).finalResponse();
      items.push(...input, ...output);
      input = output
        .filter((item) => item.type === 'function_call')
        .map(({ call_id }) => ({ type: 'function_call_output', call_id, output: result }));
    }
  }
  return items;
}

const provider = ({ baseURL }: Task) => createOpenAI({ baseURL, apiKey });

export const PROGRAMS: Record<string, (task: Task) => Promise<unknown>> = {
  'openai for JavaScript': openai,
  'openai for JavaScript, with Responses and only new items': openaiResponses,
  'openai for Python': (task) => python(['gateway_program.py'], task),
  'the AI SDK with Chat Completions': (task) => aiSdk(provider(task).chat(task.model), task),
  'the AI SDK with Responses': (task) => aiSdk(provider(task)(task.model), task),
  'the Agents SDK with previous_response_id': agents,
  'a LangGraph agent': langGraph,
};
