/**
 * Rules of Anthropic Messages, version 2026-10-21, without the prefix check on thinking.
 * Pages are at platform.claude.com/docs; types are those of `@anthropic-ai/sdk`.
 */
import { assertCacheControls } from './cache-marks.ts';
import { ANTHROPIC_LIMITS, assertFiles } from './files.ts';
import {
  addUnique,
  BASE64,
  check,
  fields,
  isFields,
  isList,
  isSet,
  list,
  matching,
  nonBlank,
  objects,
  string,
  union,
  type Fields,
  type Request,
  type Value,
} from './json.ts';

// Page api/messages/create.
const ID = /^[a-zA-Z0-9_-]+$/;
const SERVER_ID = /^srvtoolu_[a-zA-Z0-9_]+$/;
const NAME = /^.{1,200}$/su;
const TITLE = /^.{1,500}$/su;
const TOOLSET = /^[a-zA-Z0-9_-]{1,64}$/;
const REFERENCE = /^[a-zA-Z0-9_-]{1,256}$/;

// BetaServerToolUseBlockParam.name, each with the type of its result.
const SERVER_TOOLS = new Map<Value, string>([
  ['advisor', 'advisor_tool_result'],
  ['web_search', 'web_search_tool_result'],
  ['web_fetch', 'web_fetch_tool_result'],
  ['code_execution', 'code_execution_tool_result'],
  ['bash_code_execution', 'bash_code_execution_tool_result'],
  ['text_editor_code_execution', 'text_editor_code_execution_tool_result'],
  ['tool_search_tool_regex', 'tool_search_tool_result'],
  ['tool_search_tool_bm25', 'tool_search_tool_result'],
]);

// BetaMessageParam.
const roleOf = union(
  'a message',
  {
    user: 'content',
    assistant: 'content',
    system: 'content? clear_at?? output_config??',
  },
  'role',
);

// BetaContentBlockParam. Roles: BetaContentBlock, pages migration-2026-10-21 and search-results.
const TEXT = { text: 'text citations?? cache_control??' };
const CONTENT = {
  ...TEXT,
  image: 'source transformations?? cache_control??',
  document: 'source title?? context?? citations?? cache_control??',
  search_result: 'source title content citations? cache_control??',
};
const EITHER_ROLE = {
  container_upload: 'file_id cache_control??',
  compaction: 'content?? encrypted_content?? signature?? tool_changes?? cache_control??',
};
const SERVER_RESULT = 'tool_use_id content cache_control??';
const textType = union('a text block', TEXT);
const systemType = union('a system block', {
  ...TEXT,
  tool_addition: 'tool cache_control??',
  tool_removal: 'tool cache_control??',
});
const userType = union('a user block', {
  ...CONTENT,
  ...EITHER_ROLE,
  tool_result: 'tool_use_id content? is_error? status? toolset_name?? cache_control??',
});
const resultType = union('a result block', {
  ...CONTENT,
  tool_reference: 'tool_name cache_control??',
  browser_state: 'tabs state_changes?? cache_control??',
});
const assistantType = union('an assistant block', {
  ...TEXT,
  ...EITHER_ROLE,
  ...Object.fromEntries([...SERVER_TOOLS.values()].map((type) => [type, SERVER_RESULT])),
  web_search_tool_result: `${SERVER_RESULT} caller?`,
  web_fetch_tool_result: `${SERVER_RESULT} caller?`,
  thinking: 'thinking signature',
  redacted_thinking: 'data',
  tool_use: 'id name input caller? toolset_name?? cache_control??',
  server_tool_use: 'id name input caller? cache_control??',
  mcp_tool_use: 'id name server_name input cache_control??',
  mcp_tool_result: 'tool_use_id content? is_error? cache_control??',
  mcp_tool_listing: 'mcp_server_name tools',
  fallback: 'from to trigger??',
});
const SOURCES = { base64: 'media_type data', url: 'url', file: 'file_id' };
const imageSource = union('an image source', SOURCES);
const documentSource = union('a document source', {
  ...SOURCES,
  text: 'media_type data',
  content: 'content',
});

// BetaTextCitationParam: it lacks the file_id of a response's citation.
const CITED = 'cited_text document_index document_title??';
const BLOCK_RANGE = 'start_block_index end_block_index';
const citationType = union('a citation', {
  char_location: `${CITED} start_char_index end_char_index`,
  page_location: `${CITED} start_page_number end_page_number`,
  content_block_location: `${CITED} ${BLOCK_RANGE}`,
  search_result_location: `cited_text search_result_index source title?? ${BLOCK_RANGE}`,
  web_search_result_location: 'cited_text encrypted_index url title??',
});

/** State of one pass over a request. Calls are indexed by id. */
class Scan {
  readonly ids = new Set<string>();
  readonly due = new Map<Value, Fields>();
  readonly running = new Map<Value, Fields>();
  readonly serverCalls = new Map<Value, Fields>();
  readonly executions = new Set<Value>();
  readonly citationsEnabled = new Map<string, boolean>();
  readonly compactions: Fields[] = [];
  readonly sources = { document: 0, search_result: 0 };
  readonly urls = new Set<Value>();
}

export function assertAnthropic({ system, messages }: Request): void {
  assertFiles({ system, messages }, ANTHROPIC_LIMITS);
  if (system !== undefined) blocksOf(system).forEach(assertPlainText);
  assertCacheControls({ system, messages });
  const scan = new Scan();
  let previous: Fields | undefined;
  for (const message of messages) {
    const role = roleOf(message);
    // Page mid-conversation-system-messages: a message that only sets the effort stands anywhere.
    if (isSet(message['output_config']) && isEmpty(message['content'])) continue;
    const blocks = blocksOf(message['content']);
    assertOrder(message, previous);
    if (role !== 'user') check(scan.due.size === 0, 'every call has a result', message);
    if (role === 'user') assertUser(blocks, scan);
    else if (role === 'assistant') assertAssistant(blocks, scan);
    else for (const block of blocks) if (systemType(block) === 'text') assertPlainText(block);
    previous = message;
  }
  check(scan.due.size === 0, 'every call has a result');
  assertCompactions(scan.compactions, messages[0]);
  if (previous?.['role'] !== 'assistant') return;
  // @ai-sdk/anthropic trims a prefill for this reason.
  const text = blocksOf(previous['content']).at(-1)?.['text'];
  if (typeof text === 'string') nonBlank(text.at(-1), 'the last character of a prefill');
}

function isEmpty(content: Value): boolean {
  return content === undefined || content === '' || (isList(content) && content.length === 0);
}

/** Page api/messages/create: a string stands for one text block. */
function blocksOf(content: Value): readonly Fields[] {
  return typeof content === 'string' ? [{ type: 'text', text: content }] : list(content, 'content');
}

function assertOrder({ role, content }: Fields, previous: Fields | undefined): void {
  if (previous === undefined) {
    // Precaution, except for system messages: page mid-conversation-system-messages.
    check(role === 'user' || blocksOf(content)[0]?.['type'] === 'compaction', 'the user is first');
  } else if (previous['role'] === 'system') {
    // Page mid-conversation-system-messages, "Limitations", also for the next rule.
    check(role !== 'user', 'the assistant follows a system message');
  } else if (role === 'system') {
    const endsInResult = isSet(blocksOf(previous['content']).at(-1)?.['tool_use_id']);
    check(previous['role'] === 'user' || endsInResult, 'a system message follows the user');
  } else {
    // Precaution: the API merges consecutive messages of one role.
    check(role !== previous['role'], 'roles alternate', role);
  }
}

function assertCompactions(blocks: readonly Fields[], first: Fields | undefined): void {
  for (const block of blocks) {
    // BetaCompactionBlockParam.
    check(block['content'] !== '', 'a compaction is not empty');
    if (!isSet(block['signature'])) continue;
    // Reported: error code compaction_block_misplaced.
    check(block === blocksOf(first?.['content'])[0], 'a signed compaction is first');
    check(blocks.length === 1, 'a signed compaction is the only one');
  }
}

function assertPlainText(block: Fields): void {
  textType(block);
  // Page api/messages/create refuses empty text. Precaution: white space alone.
  nonBlank(block['text'], 'text');
  // Page migration-2026-10-21.
  check(isEmpty(block['citations'] ?? undefined), 'only the assistant cites', block);
}

/** Page handle-tool-calls. */
function assertUser(blocks: readonly Fields[], scan: Scan): void {
  let onlyResults = true;
  for (const block of blocks) {
    const type = userType(block);
    if (type === 'tool_result') {
      check(onlyResults, 'results come first', block);
      assertResult(block, scan);
    } else {
      onlyResults = false;
      assertContent(block, type, scan);
    }
  }
  check(scan.due.size === 0, 'every call has a result', blocks);
  // Page server-tools: any other block ends the assistant's turn.
  check(onlyResults || scan.serverCalls.size === 0, 'only results follow an open server call');
}

function assertResult(result: Fields, scan: Scan): void {
  const { tool_use_id: id, status } = result;
  const call = scan.due.get(id) ?? scan.running.get(id);
  check(call !== undefined, 'a result answers an open call', id);
  scan.due.delete(id);
  scan.running.delete(id);
  // BetaToolResultBlockParam.status.
  if (status !== undefined) {
    matching(status, /^(running|completed|failed)$/, 'status');
    check(result['is_error'] === undefined, 'status excludes is_error', result);
    if (status === 'running') scan.running.set(id, call);
  }
  // Page handle-tool-calls, which also shows a result without content.
  const toolset = call['toolset_name'] ?? null;
  check((result['toolset_name'] ?? null) === toolset, 'a result echoes toolset_name', result);
  if (result['content'] !== undefined) assertResultContent(result, call, scan);
}

function assertResultContent(result: Fields, call: Fields, scan: Scan): void {
  const blocks = blocksOf(result['content']);
  for (const block of blocks) {
    const type = resultType(block);
    assertContent(block, type, scan);
    if (type === 'text') continue;
    // Precaution: the types allow other blocks in an error.
    check(result['is_error'] !== true && result['status'] !== 'failed', 'an error is text', type);
    // Page programmatic-tool-calling.
    check(callerOf(call) === undefined, 'a programmatic result is text', type);
    if (type === 'image') continue;
    if (type === 'browser_state') {
      // BetaBrowserStateBlockParam.
      check(call['toolset_name'] === 'browser', 'browser_state answers a browser call');
      check(blocks.find((one) => one['type'] === type) === block, 'browser_state occurs once');
      continue;
    }
    // Page handle-tool-calls.
    check(!isSet(call['toolset_name']), 'a toolset result is text or images', type);
    if (type === 'document') continue;
    // Page search-results. Reported for references: "cannot be mixed with other content".
    const isUniform = blocks.every((one) => one['type'] === type);
    check(isUniform, 'search results and tool references are not mixed with other blocks', type);
  }
}

/** Page api/messages/create. */
function assertContent(block: Fields, type: string, scan: Scan): void {
  switch (type) {
    case 'text':
      return assertPlainText(block);
    case 'image':
      return assertSource(fields(block['source'], 'source'), true);
    case 'document':
      assertSource(fields(block['source'], 'source'), false);
      if (isSet(block['title'])) matching(block['title'], TITLE, 'title');
      if (isSet(block['context'])) matching(block['context'], /./s, 'context');
      return addCitable(block, type, scan);
    case 'search_result':
      string(block['source'], 'source');
      string(block['title'], 'title');
      list(block['content'], 'content').forEach(assertPlainText);
      return addCitable(block, type, scan);
    case 'tool_reference':
      return void matching(block['tool_name'], REFERENCE, 'tool_name');
    case 'compaction':
      scan.compactions.push(block);
  }
}

/** Pages citations and search-results. */
function addCitable({ citations }: Fields, type: keyof Scan['sources'], scan: Scan): void {
  const enabled = isSet(citations) && fields(citations, 'citations')['enabled'] === true;
  check(scan.citationsEnabled.get(type) !== !enabled, 'citations are on for all or none', type);
  scan.citationsEnabled.set(type, enabled);
  scan.sources[type]++;
}

/** BetaImageBlockParam.source, BetaRequestDocumentBlock.source. Precaution: https only. */
function assertSource(source: Fields, isImage: boolean): void {
  switch (isImage ? imageSource(source) : documentSource(source)) {
    case 'base64': {
      const types = isImage ? /^image\/(png|jpeg|gif|webp)$/ : /^application\/pdf$/;
      matching(source['media_type'], types, 'media_type');
      return void matching(source['data'], BASE64, 'data');
    }
    case 'url':
      return void matching(source['url'], /^https:/i, 'url');
    case 'file':
      return void nonBlank(source['file_id'], 'file_id');
    case 'text':
      matching(source['media_type'], /^text\/plain$/, 'media_type');
      return void string(source['data'], 'data');
    case 'content':
      for (const block of blocksOf(source['content'])) {
        if (block['type'] === 'image') assertSource(fields(block['source'], 'source'), true);
        else assertPlainText(block);
      }
  }
}

function isThinking(type: Value): boolean {
  return type === 'thinking' || type === 'redacted_thinking';
}

function callerOf({ caller }: Fields): Value {
  return caller === undefined ? undefined : fields(caller, 'caller')['tool_id'];
}

/** Page thinking: with adaptive thinking, a message need not begin with its thinking. */
function assertAssistant(blocks: readonly Fields[], scan: Scan): void {
  // Reported: "The final block in an assistant message cannot be `thinking`".
  check(!isThinking(blocks.at(-1)?.['type']), 'thinking is never last');
  // Page server-tools: the next response has the deferred result. Only code can pause again.
  for (const [id, call] of scan.serverCalls) {
    const isAnswered = blocks.some((block) => block['tool_use_id'] === id);
    check(isAnswered || scan.executions.has(id), 'a deferred result is in the next message', call);
  }
  const lastFallback = blocks.findLastIndex((block) => block['type'] === 'fallback');
  const lastCall = blocks.findLastIndex((block) => block['type'] === 'tool_use');
  let afterCall = false;
  blocks.forEach((block, index) => {
    // Page refusals-and-fallback, "Continuing the conversation". The SDK lacks connector_text.
    const type = block['type'] === 'connector_text' ? 'connector_text' : assistantType(block);
    const isDeclined = isThinking(type) || type === 'tool_use' || type === 'connector_text';
    check(!isDeclined || index > lastFallback, 'no thinking or call precedes a fallback', type);
    if (index === lastFallback) {
      const isOpen = blocks.some((one) => scan.serverCalls.has(one['id']));
      check(!isOpen, 'no open server call precedes a fallback');
    }
    // Reported. @ai-sdk/anthropic, moveToolUseBlocksToEnd: thinking starts a new group of calls.
    check(type !== 'text' || !afterCall, 'no text follows a call', block);
    if (type === 'tool_use') afterCall = true;
    else if (isThinking(type) && index < lastCall) afterCall = false;
    assertAssistantBlock(block, type, scan);
  });
}

function assertAssistantBlock(block: Fields, type: string, scan: Scan): void {
  // @ai-sdk/anthropic removes a caller whose code execution was pruned.
  const caller = callerOf(block);
  check(caller === undefined || scan.executions.has(caller), 'a caller is present', block);
  switch (type) {
    case 'text':
      nonBlank(block['text'], 'text');
      if (!isSet(block['citations'])) return;
      return objects(block['citations'], 'citations').forEach((one) => assertCitation(one, scan));
    case 'thinking':
      string(block['thinking'], 'thinking');
      return void nonBlank(block['signature'], 'signature');
    case 'redacted_thinking':
      return void nonBlank(block['data'], 'data');
    case 'tool_use':
    case 'server_tool_use':
    case 'mcp_tool_use':
      return assertCall(block, type, scan);
    default:
      if (isSet(block['tool_use_id'])) assertServerResult(block, scan);
      else assertContent(block, type, scan);
  }
}

function assertCall(call: Fields, type: string, scan: Scan): void {
  const isServer = type === 'server_tool_use';
  const id = addUnique(scan.ids, matching(call['id'], isServer ? SERVER_ID : ID, 'a call id'));
  const name = matching(call['name'], NAME, 'name');
  check(!isServer || SERVER_TOOLS.has(name), 'a server tool is known', name);
  fields(call['input'], 'input');
  if (isSet(call['toolset_name'])) matching(call['toolset_name'], TOOLSET, 'toolset_name');
  if (isServer && name === 'code_execution') scan.executions.add(id);
  (type === 'tool_use' ? scan.due : scan.serverCalls).set(id, call);
}

/** Page server-tools: a call and its result pair by id within one turn. */
function assertServerResult({ type, tool_use_id: id, content }: Fields, scan: Scan): void {
  const call = scan.serverCalls.get(id);
  const isMcp = call?.['type'] === 'mcp_tool_use';
  const expected = isMcp ? 'mcp_tool_result' : SERVER_TOOLS.get(call?.['name']);
  check(type === expected, 'a server result answers its call', id);
  scan.serverCalls.delete(id);
  if (isFields(content) && content['type'] === 'web_fetch_result') scan.sources.document++;
  if (type !== 'web_search_tool_result' || isFields(content)) return;
  for (const page of objects(content, 'content')) {
    // Page web-search-tool.
    nonBlank(page['encrypted_content'], 'encrypted_content');
    scan.urls.add(page['url']);
  }
}

/** Reported: "Could not find search result for citation index". Precaution: other sources. */
function assertCitation(citation: Fields, { urls, sources }: Scan): void {
  const rule = 'a cited source is present';
  switch (citationType(citation)) {
    case 'web_search_result_location':
      return check(urls.has(citation['url']), rule, citation);
    case 'search_result_location':
      return check(Number(citation['search_result_index']) < sources.search_result, rule, citation);
    default:
      check(Number(citation['document_index']) < sources.document, rule, citation);
  }
}
