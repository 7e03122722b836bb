/** Random conversations of the OpenAI Agents SDK, with its MemorySession as the oracle. */
import {
  Agent,
  applyPatchTool,
  codeInterpreterTool,
  handoff,
  hostedMcpTool,
  imageGenerationTool,
  MaxTurnsExceededError,
  MemorySession,
  OpenAIProvider,
  OutputGuardrailTripwireTriggered,
  Runner,
  RunState,
  shellTool,
  tool,
  UserError,
  webSearchTool,
  type AgentInputItem,
  type RunToolApprovalItem,
  type Session,
  type Tool,
} from '@openai/agents';
import { removeAllTools } from '@openai/agents-core/extensions';
import OpenAI from 'openai';
import type { Client, Context } from '../../../sdk/src/index.ts';
import { FastpacaSession } from '../../../sdk/src/openai-agents.ts';
import {
  assertSameBills,
  assertSameRequests,
  Dice,
  type Bill,
} from '../../support/oracle/index.ts';
import { assertPaired, imageOf, PDF, Provider, smallBudgetOf, textOf } from './provider.ts';

const parameters = {
  type: 'object' as const,
  properties: { input: { type: 'string' } },
  required: ['input'],
  additionalProperties: false as const,
};

function functionTools(dice: Dice, isResponses: boolean): Tool[] {
  const image = imageOf(dice);
  const outputs: Record<string, unknown> = {
    lookup: textOf(dice).repeat(dice.pick([1, 40])),
    count: { found: [1, null] },
    nothing: '',
    pay: 'paid',
    ...(isResponses && {
      photo: {
        type: 'image',
        image: { data: Buffer.from(image, 'base64'), mediaType: 'image/png' },
      },
      report: [
        { type: 'text', text: 'Attached.' },
        { type: 'file', file: { data: PDF, mediaType: 'application/pdf', filename: 'a.pdf' } },
      ],
    }),
  };
  return [...Object.keys(outputs), 'broken'].map((name) =>
    tool({
      name,
      description: name,
      parameters,
      needsApproval: name === 'pay',
      execute: () => outputs[name] ?? Promise.reject(new Error('out of order')),
    }),
  );
}

function builtInTools(): Tool[] {
  const done = async () => ({ status: 'completed' as const });
  const outcome = { type: 'exit', exitCode: 2 } as const;
  const run = async () => ({ output: [{ stdout: 'a', stderr: '', outcome }] });
  return [
    webSearchTool(),
    codeInterpreterTool(),
    imageGenerationTool(),
    hostedMcpTool({
      serverLabel: 'shop',
      serverUrl: 'https://example.com',
      requireApproval: 'always',
    }),
    shellTool({ shell: { run }, needsApproval: true }),
    applyPatchTool({ editor: { createFile: done, updateFile: done, deleteFile: done } }),
  ];
}

/** The application, as each of its processes builds it. */
function appOf(
  seed: number,
  provider: Provider,
  meter?: FastpacaSession,
): { runner: Runner; agent: Agent } {
  const dice = new Dice(seed);
  const useResponses = dice.chance(0.65);
  // The Agents SDK has its own copy of the package.
  const openAIClient = new OpenAI({ apiKey: 'none', fetch: provider.fetch }) as never;
  const models = new OpenAIProvider({ openAIClient, useResponses });
  const modelProvider = meter?.meter(models) ?? models;
  const include = useResponses && dice.chance(0.6) && { include: ['reasoning.encrypted_content'] };
  const compacts = useResponses &&
    dice.chance(0.2) && { context_management: [{ type: 'compaction' }] };
  const common = { model: 'main', modelSettings: { providerData: { ...include, ...compacts } } };
  const tools = functionTools(dice, useResponses);
  const researcher = new Agent({ ...common, name: 'researcher', tools: tools.slice(2, 4) });
  const billing = new Agent({ ...common, name: 'billing', instructions: 'Bill.', tools });
  const isBlocking = dice.chance(0.15);
  const execute = async ({ agentOutput }: { agentOutput: unknown }) => ({
    tripwireTriggered: String(agentOutput).length % 3 === 0,
    outputInfo: {},
  });
  const agent = new Agent({
    ...common,
    name: 'shop',
    instructions: 'Help.',
    tools: [
      ...tools,
      researcher.asTool({ toolName: 'research', needsApproval: dice.chance(0.5) }),
      ...(useResponses ? builtInTools() : []),
    ],
    handoffs: [handoff(billing, dice.chance(0.3) ? { inputFilter: removeAllTools } : {})],
    outputGuardrails: isBlocking ? [{ name: 'some', execute }] : [],
  });
  return { runner: new Runner({ modelProvider, tracingDisabled: true }), agent };
}

function questionOf(dice: Dice): string | AgentInputItem[] {
  const text = textOf(dice);
  const image = { type: 'input_image', image: `data:image/png;base64,${imageOf(dice)}` } as const;
  const file = `data:application/pdf;base64,${PDF}`;
  return dice.pick<string | AgentInputItem[]>([
    text,
    text,
    [{ role: 'user', content: [{ type: 'input_text', text }, image] }],
    [{ role: 'user', content: [{ type: 'input_file', file, filename: 'a.pdf' }] }],
    [
      { role: 'system', content: textOf(dice) },
      { role: 'user', content: text },
    ],
  ]);
}

/** Whether a resumed run may call a model before it shows the session its usage. */
function usesSessionLate(agent: Agent, state: RunState<undefined, Agent>): boolean {
  const isPlain = (waiting: RunToolApprovalItem): boolean =>
    waiting.agent.name !== 'researcher' && ['pay', 'shell'].includes(String(waiting.name));
  return agent.outputGuardrails.length > 0 || !state.getInterruptions().every(isPlain);
}

/** A user. Each run gets a new application and a new session; a pause is kept as text. */
class Conversation {
  readonly provider: Provider;
  readonly #seed: number;
  readonly #dice: Dice;
  readonly #open: () => Session;
  /** Also edits the history, and resumes a run after later ones. The SDK then sends odd requests. */
  readonly #isWild: boolean;
  /** Without `meter`: the calls that a failed or resumed run may not show its session. */
  readonly #untold = new Set<Bill>();
  readonly #isMetered: boolean;
  #paused: string | undefined;

  constructor(seed: number, open: () => Session, isWild: boolean) {
    this.provider = new Provider(seed);
    this.#seed = seed;
    this.#dice = new Dice(~seed);
    this.#open = open;
    this.#isWild = isWild;
    this.#isMetered = seed % 3 !== 0;
  }

  async assertBilled(context: Context): Promise<void> {
    const { ledger, usesChat } = this.provider;
    if (this.#isMetered) return assertSameBills([context], ledger);
    const stored = new Set((await context.costs()).calls.map((call) => call.input_tokens));
    const told = ledger.filter((bill) => !this.#untold.has(bill) || stored.has(bill.input_tokens));
    // The SDK names no model, and for Chat Completions it drops the count of cache writes.
    const lost = { model: undefined, ...(usesChat && { cache_write_tokens: 0 }) };
    const bills = told.map((bill) => ({ ...bill, ...lost }));
    await assertSameBills([context], bills, 0);
  }

  /** Returns all that the application sees of the turn. */
  async turn(): Promise<unknown> {
    const dice = this.#dice;
    const session = this.#open();
    const meter = this.#isMetered && session instanceof FastpacaSession ? session : undefined;
    const { runner, agent } = appOf(this.#seed, this.provider, meter);
    const popped = this.#isWild && dice.chance(0.1) ? await session.popItem() : undefined;
    const input = await this.#inputOf(agent);
    const options = { session, maxTurns: dice.chance(0.1) ? 2 : 10 };
    const billed = this.provider.ledger.length;
    const markUntold = (): void => {
      for (const bill of this.provider.ledger.slice(billed)) this.#untold.add(bill);
    };
    const isLate = input instanceof RunState && usesSessionLate(agent, input);
    try {
      const result = dice.chance(0.3)
        ? await runner.run(agent, input, { ...options, stream: true })
        : await runner.run(agent, input, options);
      if ('completed' in result) await result.completed;
      if (isLate) markUntold();
      if (result.interruptions.length === 0) return [popped, result.finalOutput];
      this.#paused = result.state.toString();
      return [popped, result.interruptions.map(({ name }) => name)];
    } catch (error) {
      const isMeant = [MaxTurnsExceededError, OutputGuardrailTripwireTriggered];
      // The SDK refuses to resume some states, with any session.
      const isRefusal = error instanceof UserError && input instanceof RunState;
      if (!isRefusal && !isMeant.some((kind) => error instanceof kind)) throw error;
      markUntold();
      return [popped, String(error)];
    }
  }

  async #inputOf(agent: Agent): Promise<string | AgentInputItem[] | RunState<undefined, Agent>> {
    const [dice, paused] = [this.#dice, this.#paused];
    this.#paused = undefined;
    if (paused === undefined) return questionOf(dice);
    if (dice.chance(0.2)) {
      if (this.#isWild) this.#paused = paused;
      return questionOf(dice);
    }
    const state = await RunState.fromString<undefined, Agent>(agent, paused);
    const waiting = state.getInterruptions();
    const call = waiting[0]?.rawItem;
    const isOwn = waiting.length === 1 && waiting[0]?.agent.name === 'billing';
    const isPlain = waiting.length === 1 && waiting[0]?.agent.outputGuardrails.length === 0;
    const isStored = isOwn || (isPlain && waiting[0]?.agent === agent);
    if (call?.type === 'function_call' && isStored && dice.chance(0.3)) {
      const { callId, name } = call;
      return [{ type: 'function_call_result', callId, name, status: 'completed', output: 'cash' }];
    }
    for (const [i, interruption] of waiting.entries()) {
      if (i > 0 && dice.chance(0.2)) continue;
      if (dice.chance(0.7)) state.approve(interruption);
      else state.reject(interruption);
    }
    return state;
  }
}

export async function playAgents(client: Client, seed: number): Promise<void> {
  const dice = new Dice(seed + 0.5e9);
  const reports: Promise<unknown>[] = [];
  const waitUntil = (work: Promise<unknown>): number => reports.push(work);
  const memory = new MemorySession();
  const oracle = new Conversation(seed, () => memory, true);
  const context = client.context(crypto.randomUUID(), { budget: 1_000_000 });
  const history = dice.pick(['window', 'window', 'all', 'default'] as const);
  const options = { context, waitUntil, ...(history !== 'default' && { history }) };
  const ours = new Conversation(seed, () => new FastpacaSession(options), true);
  for (let turns = dice.between(3, 5); turns > 0; turns--) {
    const [expected, outcome] = [await oracle.turn(), await ours.turn()];
    assertSameRequests(
      [...ours.provider.takeRequests(), outcome],
      [...oracle.provider.takeRequests(), expected],
    );
    await Promise.all(reports);
  }
  await ours.assertBilled(context);
  if (seed % 4 !== 1) return;

  const tight = client.context(crypto.randomUUID(), smallBudgetOf(dice));
  const cut = new Conversation(
    seed,
    () => new FastpacaSession({ context: tight, waitUntil }),
    false,
  );
  for (let turns = 6; turns > 0; turns--) {
    await cut.turn();
    cut.provider.takeRequests().forEach(assertPaired);
    await Promise.all(reports);
  }
  await cut.assertBilled(tight);
}
