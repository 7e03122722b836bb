/**
 * Every stop reason in the packages of the gateway's APIs. If `npm run check` fails here after an
 * upgrade, give the new reason its meaning in src/models/stop-reasons.ts, and add its row.
 */
import type { StopReason } from '@anthropic-ai/sdk/resources';
import type { BetaStopReason } from '@anthropic-ai/sdk/resources/beta';
import type { BetaResponse } from 'openai/resources/beta/responses/responses';
import type { ChatCompletion } from 'openai/resources/chat/completions';
import type { Response } from 'openai/resources/responses/responses';
import { describeEndings, type Endings } from './endings.ts';

describeEndings('Chat Completions', {
  stop: 'finished',
  tool_calls: 'finished',
  function_call: 'finished',
  length: 'cutOff',
  content_filter: 'filtered',
} satisfies Endings<ChatCompletion.Choice['finish_reason']>);

describeEndings('the Responses API', {
  max_output_tokens: 'cutOff',
  max_messages: 'interrupted',
  steered: 'interrupted',
  reasoning_deadline_exceeded: 'interrupted',
  content_filter: 'filtered',
} satisfies Endings<(Response.IncompleteDetails | BetaResponse.IncompleteDetails)['reason']>);

describeEndings('the Messages API', {
  end_turn: 'finished',
  stop_sequence: 'finished',
  tool_use: 'finished',
  compaction: 'finished',
  max_tokens: 'cutOff',
  model_context_window_exceeded: 'overflow',
  pause_turn: 'paused',
  server_timeout: 'interrupted',
  refusal: 'refused',
  schema_enforcement_failed: 'discarded',
} satisfies Endings<StopReason | BetaStopReason>);
