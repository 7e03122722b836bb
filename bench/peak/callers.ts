/** The callers of a peak: both clients, plain HTTP, and programs at the gateway. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { request } from 'undici';
import { createClient, FastpacaError } from '../../sdk/src/index.ts';
import { BUDGET_TOKENS } from '../applications/workload.ts';
import { Chat, WrongAnswer } from '../gateway/chat.ts';

/** A conversation at the gateway ends at this length. */
const CHAT_MESSAGES_MAX = 20;
const WINDOW = { for: 'openai' } as const;

interface Setup {
  readonly urls: readonly string[];
  readonly conversations: number;
  /** Each turn appends these. */
  readonly messages: { role: 'user'; content: string }[];
  readonly python: string;
  readonly model: { readonly calls: number };
}

interface Caller {
  /** Resolves to the HTTP status, or to 0 without an answer. Each call has a new number. */
  call(number: number): Promise<number>;
  /** Runs when all calls have ended. Throws for a wrong result. */
  finish?(): Promise<void>;
}

function javaScriptClient({ urls, conversations, messages }: Setup): Caller {
  const client = createClient({ baseUrl: urls });
  return {
    async call(number) {
      const chat = client.context(`chat-${number % conversations}`, { budget: BUDGET_TOKENS });
      try {
        await chat.append(messages, { window: WINDOW });
        return 201;
      } catch (error) {
        if (error instanceof FastpacaError) return error.status;
        throw error;
      }
    },
  };
}

function plainHttp({ urls, conversations, messages }: Setup): Caller {
  const headers = { 'content-type': 'application/json' };
  const body = JSON.stringify({
    create: { token_budget: BUDGET_TOKENS },
    messages,
    window: WINDOW,
  });
  return {
    async call(number) {
      const context = `${urls[number % urls.length]}/v1/contexts/chat-${number % conversations}`;
      try {
        const answer = await request(`${context}/messages`, { method: 'POST', headers, body });
        await answer.body.dump();
        return answer.statusCode;
      } catch {
        return 0;
      }
    },
  };
}

function pythonClient({ urls, conversations, messages, python }: Setup): Caller {
  const program = join(import.meta.dirname, 'turns.py');
  const args = ['-B', program, JSON.stringify(messages), String(BUDGET_TOKENS), ...urls];
  const child = spawn(python, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  process.once('exit', () => child.kill('SIGKILL'));
  child.once('exit', (code) => assert.equal(code, 0, `${program} has failed; see its output`));
  const answers = new EventEmitter();
  createInterface(child.stdout).on('line', (line) => {
    const [number = '', status] = line.split(' ');
    answers.emit(number, Number(status));
  });
  return {
    call(number) {
      child.stdin.write(`${number} chat-${number % conversations}\n`);
      return new Promise((resolve) => answers.once(String(number), resolve));
    },
    async finish() {
      child.stdin.end();
      await once(child, 'exit');
    },
  };
}

/** A conversation has one call at a time, so a call that finds none idle begins a new one. */
function gateway({ urls, conversations, model }: Setup, pathOf: (id: string) => string): Caller {
  let chats = 0;
  const newChat = (): Chat => {
    const id = `chat-${++chats}`;
    const baseUrls = urls.map((_, i) => urls[(chats + i) % urls.length] + pathOf(id));
    return new Chat(baseUrls, { headers: { 'fastpaca-user': id } });
  };
  const idle = Array.from({ length: conversations }, newChat);
  return {
    async call() {
      const chat = idle.shift() ?? newChat();
      const status = await statusOfTurn(chat);
      const goesOn = [200, 429].includes(status) && chat.length < CHAT_MESSAGES_MAX;
      if (idle.length < conversations) idle.push(goesOn ? chat : newChat());
      return status;
    },
    async finish() {
      let stored = 0;
      for await (const context of createClient({ baseUrl: urls }).contexts()) {
        // Every second message is an answer.
        stored += Math.floor(context.message_count / 2);
      }
      console.log(`\nThe model gave ${model.calls} answers, and ${stored} are stored.`);
      if (stored !== model.calls) throw new Error('Not every answer is stored exactly once');
    },
  };
}

async function statusOfTurn(chat: Chat): Promise<number> {
  try {
    await chat.ask({ isWhole: true, stream: false });
    return 200;
  } catch (error) {
    if (!(error instanceof WrongAnswer)) return 0;
    if (error.status === 200) throw error;
    return error.status;
  }
}

export const CALLERS: readonly { name: string; start: (setup: Setup) => Caller }[] = [
  { name: 'client', start: javaScriptClient },
  { name: 'plain', start: plainHttp },
  { name: 'python', start: pythonClient },
  { name: 'app-url', start: (setup) => gateway(setup, () => '/v1/apps/bench') },
  { name: 'context-url', start: (setup) => gateway(setup, (id) => `/v1/contexts/${id}`) },
];
