/** As kinds.test.ts and stop-reasons.test.ts, for Gemini and Bedrock. Their parts have no `type`. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { ContentBlock, StopReason } from '@aws-sdk/client-bedrock-runtime';
import type { FinishReason, Part } from '@google/genai';
import { appended } from './appended.ts';
import { BYTES, describeFates, PNG, WORDS, type Row, type Sample } from './fates.ts';
import { describeEndings, type Endings } from './endings.ts';

type ByMember<T, Kind extends keyof T> = { readonly [K in Kind]-?: Row<Sample<T[K]>, Kind> };

/** Members that describe the content of their part. */
const DETAILS = {
  thought: false,
  thoughtSignature: 'S',
  mediaResolution: {},
  mediaProcessing: 'STATIC',
  partMetadata: {},
  videoMetadata: {},
  audioMetadata: {},
  imageMetadata: {},
  documentMetadata: {},
  spreadsheetMetadata: {},
  speechMetadata: {},
  audioTranscription: {},
} satisfies { [Name in keyof Part]?: unknown };

it('Gemini gets the details of a part back', () => {
  const message = { role: 'user', parts: [{ text: WORDS, ...DETAILS }] };
  assert.deepEqual(appended([message]).request('gemini').messages, [message]);
});

describeFates('Gemini', { provider: 'gemini', isKeyed: true }, {
  text: ['user', 'text', WORDS],
  inlineData: ['user', 'file', { mimeType: 'image/png', data: PNG }],
  fileData: ['user', 'file', { fileUri: 'gs://a/b.mp4' }],
  functionCall: ['model', 'step', { id: 'a', name: 'f', args: {} }],
  functionResponse: ['user', 'step', { id: 'a', name: 'f', response: {} }, 'functionCall'],
  executableCode: ['model', 'text', { code: WORDS }],
  codeExecutionResult: ['model', 'text', { output: WORDS }],
  toolCall: ['model', 'private', { id: 't' }],
  toolResponse: ['model', 'private', { id: 't' }],
} satisfies ByMember<Part, Exclude<keyof Part, keyof typeof DETAILS>>);

const source = { bytes: BYTES };
const tool = { name: 'f' };

describeFates(
  'Bedrock',
  { provider: 'bedrock', isKeyed: true, shownAs: { citationsContent: WORDS } },
  {
    text: ['user', 'text', WORDS],
    guardContent: ['user', 'text', { text: { text: WORDS } }],
    citationsContent: ['assistant', 'text', { content: [{ text: WORDS }] }],
    image: ['user', 'file', { format: 'png', source: { bytes: PNG } }],
    video: ['user', 'file', { format: 'mp4', source }],
    audio: ['user', 'file', { format: 'mp3', source }],
    document: ['user', 'file', { format: 'pdf', name: 'a', source }],
    searchResult: ['user', 'text', { source: 's', title: 't', content: [{ text: WORDS }] }],
    reasoningContent: ['assistant', 'private', { reasoningText: { text: WORDS, signature: 'S' } }],
    toolUse: ['assistant', 'step', { toolUseId: 'a', name: 'f', input: {} }],
    toolResult: ['user', 'step', { toolUseId: 'a', content: [{ text: WORDS }] }, 'toolUse'],
    cachePoint: ['user', 'unsent', { type: 'default' }],
    toolAddition: ['system', 'directive', { tool }],
    toolRemoval: ['system', 'directive', { tool }],
  } satisfies ByMember<ContentBlock, Exclude<keyof ContentBlock, '$unknown'>>,
);

describeEndings('Gemini', {
  STOP: 'finished',
  FINISH_REASON_UNSPECIFIED: 'finished',
  OTHER: 'finished',
  IMAGE_OTHER: 'finished',
  NO_IMAGE: 'finished',
  MAX_TOKENS: 'cutOff',
  CONTINUATION: 'interrupted',
  TOO_MANY_TOOL_CALLS: 'interrupted',
  SAFETY: 'filtered',
  RECITATION: 'filtered',
  LANGUAGE: 'filtered',
  BLOCKLIST: 'filtered',
  PROHIBITED_CONTENT: 'filtered',
  SPII: 'filtered',
  IMAGE_SAFETY: 'filtered',
  IMAGE_PROHIBITED_CONTENT: 'filtered',
  IMAGE_RECITATION: 'filtered',
  ESCALATION: 'filtered',
  PUP_LIMITED_DISABLED: 'filtered',
  MODEL_ARMOR: 'filtered',
  MALFORMED_FUNCTION_CALL: 'discarded',
  MALFORMED_RESPONSE: 'discarded',
  UNEXPECTED_TOOL_CALL: 'discarded',
  MISSING_THOUGHT_SIGNATURE: 'discarded',
} satisfies Endings<`${FinishReason}`>);

describeEndings('Bedrock', {
  end_turn: 'finished',
  stop_sequence: 'finished',
  tool_use: 'finished',
  max_tokens: 'cutOff',
  model_context_window_exceeded: 'overflow',
  content_filtered: 'filtered',
  guardrail_intervened: 'filtered',
  malformed_model_output: 'discarded',
  malformed_tool_use: 'discarded',
} satisfies Endings<StopReason>);
