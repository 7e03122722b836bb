/**
 * The gateway's part of the load: programs that stream answers through OpenAI's package, and the
 * stand-in for the model that the members call. Both run in the load's pod.
 */
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import OpenAI from 'openai';
import { createClient } from '../../../sdk/src/index.ts';

export const MODEL_HOST = 'model.chat.svc.cluster.local';
export const MODEL_PORT = 8080;
export const MODEL = 'gpt-4o';
/** Several make it likely that every member has an answer under way when it is stopped. */
const PROGRAMS = 6;
const TURNS_OF_A_CHAT = 20;
/** An answer takes five seconds. */
const WORDS = 25;
const WORD_MS = 200;
/** Until a call is answered, and between the events of a stream. Only a lost machine reaches it. */
const TIMEOUT_MS = 30_000;
const REPEATS_MAX = 5;

/** Findings since the last check. */
export interface ChatReport {
  answers: number;
  /** Calls that the program had to repeat, because their stream broke or the package gave up. */
  interruptions: string[];
  faults: string[];
}

interface Chat {
  readonly id: string;
  readonly messages: { role: 'user' | 'assistant'; content: string }[];
  /** Has a turn that got no answer, so its log is unknown. */
  isBroken: boolean;
}

export const emptyChatReport = (): ChatReport => ({ answers: 0, interruptions: [], faults: [] });

/** The number of a call is in each word of its answer, and is its count of output tokens. */
const wordsOf = (call: number): string[] =>
  Array.from({ length: WORDS }, (_, index) => `${call}.${index};`);
export const callOf = (answer: string): number => Number.parseInt(answer);

async function streamAnswer(response: ServerResponse, call: number): Promise<void> {
  const head = { id: `chatcmpl-${call}`, object: 'chat.completion.chunk', model: MODEL };
  const send = (fields: object) =>
    response.write(`data: ${JSON.stringify({ ...head, ...fields })}\n\n`);
  response.writeHead(200, { 'content-type': 'text/event-stream' });
  for (const content of wordsOf(call)) {
    send({ choices: [{ index: 0, delta: { role: 'assistant', content }, finish_reason: null }] });
    await sleep(WORD_MS);
  }
  send({ choices: [{ index: 0, delta: {}, finish_reason: 'stop' }] });
  send({ choices: [], usage: { prompt_tokens: 100, completion_tokens: call } });
  response.end('data: [DONE]\n\n');
}

export class Chats {
  private readonly client = createClient();
  private readonly openai = new OpenAI({
    baseURL: `${process.env['FASTPACA_URL']}/v1`,
    apiKey: process.env['FASTPACA_API_KEY'],
    timeout: TIMEOUT_MS,
  });
  private readonly chats: Chat[] = [];
  /** The newest chat of each program. */
  private readonly current = Array.from({ length: PROGRAMS }, () => this.newChat());
  private programs: Promise<void>[] = [];
  private isTalking = false;
  private report = emptyChatReport();

  /** Starts the model, and waits for a first answer. Just after an upgrade, that takes repeats. */
  async open(): Promise<void> {
    let calls = 0;
    const server = createServer((request, response) => {
      request.resume();
      if (request.method === 'POST') void streamAnswer(response, ++calls);
      else response.end('{"data":[]}');
    });
    await once(server.listen(MODEL_PORT), 'listening');
    // The members looked for the model before its Service existed, and DNS remembers that for 30 s.
    while ((await lookup(MODEL_HOST).catch(() => null)) === null) await sleep(1000);
    await Promise.all(this.current.map((chat) => this.turn(chat)));
    this.report.interruptions = [];
  }

  start(): void {
    if (this.isTalking) return;
    this.isTalking = true;
    this.programs = this.current.map((_, program) => this.talk(program));
  }

  /** Lets the answers end, and compares every chat with its log and its costs. */
  async check(): Promise<ChatReport> {
    this.isTalking = false;
    await Promise.all(this.programs);
    for (const chat of this.chats.filter(({ isBroken }) => !isBroken)) {
      await this.compare(chat).catch((error: unknown) => {
        this.report.faults.push(`reading ${chat.id} failed: ${String(error)}`);
      });
    }
    const { report } = this;
    this.report = emptyChatReport();
    return report;
  }

  private newChat(): Chat {
    const chat = { id: `chat-${this.chats.length}`, messages: [], isBroken: false };
    this.chats.push(chat);
    return chat;
  }

  private async talk(program: number): Promise<void> {
    await sleep((WORDS * WORD_MS * program) / PROGRAMS);
    while (this.isTalking) {
      let chat = this.current[program];
      if (chat === undefined || chat.isBroken || chat.messages.length >= 2 * TURNS_OF_A_CHAT) {
        chat = this.newChat();
        this.current[program] = chat;
      }
      await this.turn(chat);
    }
  }

  private async turn(chat: Chat): Promise<void> {
    const question = `${chat.id}#${chat.messages.length + 1}`;
    chat.messages.push({ role: 'user', content: question });
    for (let repeats = 0; repeats <= REPEATS_MAX; repeats++) {
      const at = new Date().toISOString();
      try {
        const content = await this.stream(chat, question);
        chat.messages.push({ role: 'assistant', content });
        this.report.answers++;
        if (content === wordsOf(callOf(content)).join('')) return;
        this.report.faults.push(`the answer to ${question} is not the model's: ${content}`);
        return;
      } catch (error) {
        this.report.interruptions.push(`the answer to ${question}, begun at ${at}: ${error}`);
        await sleep(1000);
      }
    }
    chat.isBroken = true;
    this.report.faults.push(`${question} has no answer after ${REPEATS_MAX} repeats`);
  }

  /** One call of the package, with its own retries. */
  private async stream({ id, messages }: Chat, key: string): Promise<string> {
    const headers = { 'fastpaca-context': id, 'idempotency-key': key };
    const request = { model: MODEL, messages, stream: true } as const;
    const stream = await this.openai.chat.completions.create(request, { headers });
    const silence = setTimeout(() => stream.controller.abort(), TIMEOUT_MS);
    let text = '';
    let isComplete = false;
    try {
      for await (const { choices } of stream) {
        silence.refresh();
        text += choices[0]?.delta.content ?? '';
        isComplete ||= choices[0]?.finish_reason === 'stop';
      }
    } finally {
      clearTimeout(silence);
    }
    if (!isComplete) throw new Error(`the stream ended after "${text}"`);
    return text;
  }

  private async compare({ id, messages }: Chat): Promise<void> {
    const context = this.client.context(id);
    const log = await Array.fromAsync(context.messages());
    const stored = log.map(({ parts }) =>
      parts.map((it) => ('text' in it ? it.text : '')).join(''),
    );
    const known = messages.map(({ content }) => content);
    if (stored.join('\n') !== known.join('\n')) {
      this.report.faults.push(`the log of ${id} has ${stored.join(' ')}, not ${known.join(' ')}`);
    }

    const { calls } = await context.costs({ limit: 1000 });
    const completed = calls.filter((call) => 'status' in call && call.status === 'completed');
    const billed = completed.map(({ output_tokens }) => output_tokens).join();
    const answers = messages.filter(({ role }) => role === 'assistant');
    const answered = answers.map(({ content }) => callOf(content)).join();
    if (billed !== answered) {
      this.report.faults.push(`the costs of ${id} have the calls ${billed}, not ${answered}`);
    }
  }
}
