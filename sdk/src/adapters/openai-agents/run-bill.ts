/**
 * Reports the model calls of the OpenAI Agents SDK: those that a wrapped model sees, and the others
 * from the usage of their run. None calibrates, as a prompt has the run's items beside the window.
 */
import type { Model, ModelRequest, ModelResponse, RequestUsage, Usage } from '@openai/agents';
import type { Context } from '../../client/context.ts';
import { calledToolsIn } from '../hosted-tools.ts';
import { asUnfinished, Reports, type Report, type UsageOptions } from '../usage.ts';

type Counts = Pick<RequestUsage, 'inputTokens' | 'outputTokens'> & { inputTokensDetails?: unknown };
type Fields = ModelResponse['providerData'];
type Answer = { id?: Report['id']; usage?: Counts; rawUsage?: Fields; providerData?: Fields };
export type Names = Pick<Report, 'model' | 'provider'>;

/** A failed run never claims its metered calls, so the oldest are dropped. */
const METERED_MAX = 10_000;
/** Context and counts of each call that a wrapped model has reported. A run's usage has no ids. */
const metered: string[] = [];
/** By a run's usage, which its sub-agents share: their bills, and the first unreported call. */
const runs = new WeakMap<Usage, { readonly bills: Set<RunBill>; next: number }>();
const keyOf = (usage: Counts): string => ` ${usage.inputTokens} ${usage.outputTokens}`;

export class RunBill {
  readonly #context: Context;
  readonly #reports: Reports;

  constructor(context: Context, options: UsageOptions) {
    this.#context = context;
    this.#reports = new Reports(options);
  }

  /** Reports a run's new calls. Those that it had when a session first saw it are from before a pause. */
  follow(usage: Usage | undefined, version?: number): void {
    if (usage === undefined) return;
    const calls = usage.requestUsageEntries ?? [];
    const run = runs.get(usage) ?? { bills: new Set(), next: calls.length };
    // The calls before a sub-agent begins are its caller's.
    const [payer = this] = version === undefined ? run.bills : [];
    runs.set(usage, { bills: run.bills.add(this), next: calls.length });
    for (const call of calls.slice(run.next)) {
      // The session reports its compactions itself. A refused attempt has no tokens.
      if (call.endpoint === 'responses.compact' || keyOf(call) === ' 0 0') continue;
      if (![...run.bills].some((bill) => bill.#claim(call))) payer.send({ version, usage: call });
    }
  }

  send(call: Report): void {
    // A first run writes after its calls, or never, and they need a context too.
    this.#reports.send(this.#context, { ...call, create: true, calibrate: false });
  }

  meter(model: Model, names: Names): Model {
    const begin = (request: ModelRequest) => this.#begin(request, names);
    return Object.assign(Object.create(model) as Model, {
      getRetryAdvice: model.getRetryAdvice?.bind(model),
      async getResponse(request: ModelRequest) {
        const call = begin(request);
        try {
          const response = await model.getResponse(call.request);
          call.note({ ...response, id: response.responseId });
          return response;
        } catch (error) {
          // The provider has answered, but the SDK cannot use the answer.
          if ((error as Error | null)?.name === 'ModelBehaviorError') call.note({});
          throw error;
        } finally {
          call.end();
        }
      },
      async *getStreamedResponse(request: ModelRequest) {
        const call = begin(request);
        try {
          for await (const event of model.getStreamedResponse(call.request)) {
            const raw = event.type === 'model' ? (event.event?.response ?? event.event) : undefined;
            call.note(event.type === 'response_done' ? event.response : { providerData: raw });
            yield event;
          }
        } finally {
          call.end();
        }
      },
    });
  }

  #begin(request: ModelRequest, names: Names) {
    let call: Report | undefined;
    let tools: object | undefined;
    const note = (answer: Answer): void => {
      const { usage } = answer;
      if (usage && metered.push(this.#context.id + keyOf(usage)) > METERED_MAX) metered.shift();
      const told = reportOf(answer);
      const counts = told.usage ?? call?.usage;
      tools = calledToolsIn(answer.providerData?.['output']) ?? tools;
      call = {
        id: told.id ?? call?.id,
        model: told.model ?? call?.model,
        service_tier: told.service_tier ?? call?.service_tier,
        usage: counts && { ...counts, ...tools },
      };
    };
    const end = (): void => {
      if (call === undefined && !request.signal?.aborted) return;
      this.send({ ...call, provider: names.provider, model: call?.model ?? names.model });
    };
    const modelSettings = { ...request.modelSettings, preserveRawUsage: true };
    return { request: { ...request, modelSettings }, note, end };
  }

  #claim(call: Counts): boolean {
    const index = metered.lastIndexOf(this.#context.id + keyOf(call));
    return index >= 0 && metered.splice(index, 1).length > 0;
  }
}

/** The fields of a report that one response or chunk has. */
function reportOf({ id, usage, rawUsage, providerData }: Answer): Report {
  // Only a provider's response or chunk has a model. The AI SDK's has `modelId`.
  const told = providerData?.['model'] ? providerData : {};
  const raw = rawUsage?.['raw'] ?? rawUsage ?? told['usage'];
  const [details] = [usage?.inputTokensDetails].flat();
  // Some servers tell the usage so far in each chunk.
  const isRunning = told['choices']?.some?.((choice: Fields) => !choice?.['finish_reason']);
  const ofChunk = isRunning ? asUnfinished(raw) : raw;
  return {
    id: id ?? told['id'],
    model: told['model'] ?? (providerData?.['response'] ?? providerData)?.modelId,
    service_tier: told['service_tier'],
    usage: usage ? { ...usage, inputTokensDetails: details, raw } : ofChunk,
  };
}
