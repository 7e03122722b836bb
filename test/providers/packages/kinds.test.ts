/**
 * Every kind of item, block and part in the providers' packages, with what the store does with it.
 * If `npm run check` fails here after an upgrade, the package has a new kind: read what it means,
 * teach the store, and add its row.
 */
import type { BetaContentBlock, BetaContentBlockParam } from '@anthropic-ai/sdk/resources/beta';
import type { ModelMessage, UIMessage } from 'ai';
import type { BetaResponseInputItem } from 'openai/resources/beta/responses/responses';
import type { BetaResponseOutputItem } from 'openai/resources/beta/responses/responses';
import type { ChatCompletionContentPart } from 'openai/resources/chat/completions';
import type { ChatCompletionContentPartRefusal } from 'openai/resources/chat/completions';
import type { ChatCompletionMessageToolCall } from 'openai/resources/chat/completions';
import { BYTES, describeFates, PNG, WORDS, type ByType } from './fates.ts';

const URL_OF_PNG = `data:image/png;base64,${PNG}`;
const call = { id: 'item_1', call_id: 'a' };
const output = { call_id: 'a', output: WORDS };

describeFates('the Responses API', { provider: 'openai-responses' }, {
  message: [
    'assistant',
    'text',
    { role: 'assistant', content: [{ type: 'output_text', text: WORDS }] },
  ],
  reasoning: ['assistant', 'private', { summary: [], encrypted_content: 'E' }],
  function_call: ['assistant', 'step', { ...call, name: 'f', arguments: '{}' }],
  function_call_output: ['tool', 'step', output, 'function_call'],
  custom_tool_call: ['assistant', 'step', { ...call, name: 'f', input: 'x' }],
  custom_tool_call_output: ['tool', 'step', output, 'custom_tool_call'],
  computer_call: ['assistant', 'step', { ...call, id: 'cu_1' }],
  computer_call_output: [
    'tool',
    'step',
    { call_id: 'a', output: { type: 'computer_screenshot', image_url: URL_OF_PNG } },
    'computer_call',
  ],
  local_shell_call: ['assistant', 'step', call],
  local_shell_call_output: ['tool', 'step', { id: 'a', output: WORDS }, 'local_shell_call'],
  shell_call: ['assistant', 'step', call],
  shell_call_output: ['tool', 'step', { call_id: 'a', output: [{ stdout: WORDS }] }, 'shell_call'],
  apply_patch_call: ['assistant', 'step', call],
  apply_patch_call_output: ['tool', 'step', output, 'apply_patch_call'],
  tool_search_call: ['assistant', 'step', call],
  tool_search_output: ['tool', 'step', { call_id: 'a', tools: [] }, 'tool_search_call'],
  clock_call: ['assistant', 'step', call],
  clock_call_output: ['tool', 'step', { call_id: 'a' }, 'clock_call'],
  video_metadata_call: ['assistant', 'step', call],
  video_metadata_call_output: ['tool', 'step', { call_id: 'a' }, 'video_metadata_call'],
  video_read_call: ['assistant', 'step', call],
  video_read_call_output: ['tool', 'step', { call_id: 'a' }, 'video_read_call'],
  multi_agent_call: ['assistant', 'step', { ...call, action: 'list_agents', arguments: '{}' }],
  multi_agent_call_output: [
    'tool',
    'step',
    { call_id: 'a', output: [{ text: WORDS }] },
    'multi_agent_call',
  ],
  program: ['assistant', 'step', { ...call, code: 'f()' }],
  program_output: ['tool', 'step', { call_id: 'a', result: WORDS }, 'program'],
  mcp_call: ['assistant', 'step', { id: 'mcp_1', name: 'f', server_label: 's', output: WORDS }],
  mcp_list_tools: ['assistant', 'private', { id: 'item_1', server_label: 's', tools: [] }],
  mcp_approval_request: ['assistant', 'private', { id: 'a', server_label: 's' }],
  mcp_approval_response: [
    'assistant',
    'private',
    { approval_request_id: 'a', approve: true },
    'mcp_approval_request',
  ],
  web_search_call: ['assistant', 'json', { id: 'ws_1' }],
  file_search_call: ['assistant', 'json', { id: 'fs_1' }],
  code_interpreter_call: ['assistant', 'json', { id: 'ci_1' }],
  image_generation_call: ['assistant', 'json', { id: 'ig_1' }],
  agent_message: ['assistant', 'json', { author: 'a', recipient: 'b', content: [] }],
  reasoning_deadline: ['assistant', 'json', {}],
  current_time_reminder: ['assistant', 'json', {}],
  compaction: ['assistant', 'private', { encrypted_content: 'E' }],
  compaction_trigger: ['assistant', 'unsent', {}],
  item_reference: ['assistant', 'unsent', { id: 'msg_1' }],
  additional_tools: ['assistant', 'directive', { tools: [] }],
  configuration_update: ['assistant', 'directive', { reasoning: { effort: 'low' } }],
} satisfies ByType<BetaResponseInputItem | BetaResponseOutputItem>);

const result = { role: 'tool', tool_call_id: 'a', content: WORDS };

describeFates(
  'Chat Completions',
  { provider: 'openai', result, shownAs: { text: WORDS, refusal: WORDS } },
  {
    text: ['user', 'text', { text: WORDS }],
    refusal: ['assistant', 'text', { refusal: WORDS }],
    image_url: ['user', 'file', { image_url: { url: URL_OF_PNG } }],
    input_audio: ['user', 'file', { input_audio: { data: BYTES, format: 'wav' } }],
    file: ['user', 'file', { file: { file_id: 'file-1' } }],
    function: ['assistant', 'step', { id: 'a', function: { name: 'f', arguments: '{}' } }],
    custom: ['assistant', 'step', { id: 'a', custom: { name: 'f', input: 'x' } }],
  } satisfies ByType<
    ChatCompletionContentPart | ChatCompletionContentPartRefusal | ChatCompletionMessageToolCall
  >,
);

const served = ['assistant', 'step', { tool_use_id: 'srvtoolu_a' }, 'server_tool_use'] as const;
const tool = { type: 'tool_reference', name: 'f' } as const;

describeFates('the Messages API', { provider: 'anthropic', shownAs: { text: WORDS } }, {
  text: ['user', 'text', { text: WORDS }],
  image: ['user', 'file', { source: { type: 'base64', media_type: 'image/png', data: PNG } }],
  document: ['user', 'file', { source: { type: 'file', file_id: 'file_1' } }],
  search_result: [
    'user',
    'json',
    { source: 's', title: 't', content: [{ type: 'text', text: WORDS }] },
  ],
  container_upload: ['user', 'json', { file_id: 'file_1' }],
  thinking: ['assistant', 'private', { thinking: WORDS, signature: 'S' }],
  redacted_thinking: ['assistant', 'private', { data: 'D' }],
  tool_use: ['assistant', 'step', { id: 'a', name: 'f', input: {} }],
  tool_result: ['user', 'step', { tool_use_id: 'a', content: WORDS }, 'tool_use'],
  mcp_tool_use: ['assistant', 'step', { id: 'a', name: 'f', server_name: 's', input: {} }],
  mcp_tool_result: ['assistant', 'step', { tool_use_id: 'a', content: WORDS }, 'mcp_tool_use'],
  server_tool_use: ['assistant', 'step', { id: 'srvtoolu_a', name: 'web_search', input: {} }],
  web_search_tool_result: served,
  web_fetch_tool_result: served,
  advisor_tool_result: served,
  code_execution_tool_result: served,
  bash_code_execution_tool_result: served,
  text_editor_code_execution_tool_result: served,
  tool_search_tool_result: served,
  mcp_tool_listing: ['assistant', 'private', { tools: [] }],
  fallback: ['assistant', 'private', { from: { model: 'a' }, to: { model: 'b' } }],
  compaction: ['assistant', 'text', { content: WORDS }],
  tool_addition: ['system', 'directive', { tool }],
  tool_removal: ['system', 'directive', { tool }],
} satisfies ByType<BetaContentBlockParam | BetaContentBlock>);

type ModelPart = Exclude<ModelMessage['content'], string>[number];
/** The application names the types `tool-…` and `data-…`. */
type UiPart = Exclude<UIMessage['parts'][number], { type: `tool-${string}` | `data-${string}` }>;
const named = { toolCallId: 'a', toolName: 'f' };
const shownAs = { text: WORDS, image: PNG, 'dynamic-tool': 'tool-call', 'steering-message': WORDS };

describeFates('the AI SDK', { provider: 'ai-sdk', shownAs }, {
  text: ['user', 'text', { text: WORDS }],
  image: ['user', 'file', { image: PNG }],
  file: ['user', 'file', { url: URL_OF_PNG, mediaType: 'image/png' }],
  reasoning: [
    'assistant',
    'private',
    { text: WORDS, providerOptions: { anthropic: { signature: 'S' } } },
  ],
  'reasoning-file': ['assistant', 'private', { data: PNG, mediaType: 'image/png' }],
  custom: ['assistant', 'private', { kind: 'openai.compaction' }],
  'tool-call': ['assistant', 'step', { ...named, input: {} }],
  'tool-result': [
    'tool',
    'step',
    { ...named, output: { type: 'text', value: WORDS } },
    'tool-call',
  ],
  'dynamic-tool': ['assistant', 'step', { ...named, state: 'output-available', output: WORDS }],
  'tool-approval-request': ['assistant', 'unsent', { approvalId: 'p', toolCallId: 'a' }],
  'tool-approval-response': [
    'tool',
    'unsent',
    { approvalId: 'p', approved: true },
    'tool-approval-request',
  ],
  'steering-message': ['assistant', 'text', { parts: [{ type: 'text', text: WORDS }] }],
  'source-url': ['assistant', 'unsent', { url: WORDS }],
  'source-document': ['assistant', 'unsent', { title: WORDS }],
  'step-start': ['assistant', 'unsent', {}],
} satisfies ByType<ModelPart | UiPart>);
