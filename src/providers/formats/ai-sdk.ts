/** The AI SDK's generateText and streamText: `system` and `messages` (modelMessageSchema in the package ai). */
import { fileText, gatewaySeal, isOpaque, optionsOf } from '../content.ts';
import { OPENING, mediaNote } from '../conversation.ts';
import type { AssistantItem, AssistantTurn, Call, Content, Decision, MediaContent, Output, ProviderFormat, ReasoningContent, Sent, Turn } from '../conversation.ts';
import { ANTHROPIC_FILES } from '../file-limits.ts';
import { toolName } from '../ids.ts';
import { asObject, objectOf, quote, stringOf, withMembers } from '../json.ts';
import type { StoredPart } from '../json.ts';
import { sentItems } from '../omissions.ts';
import { outcomeOf } from '../tools.ts';
import { uiMessages } from '../ui-steps.ts';
import { hasNewType, newBlocksIn } from './own-blocks.ts';
import { fieldsIn, textsOfPart } from './system-changes.ts';

/** Options that belong to one request. */
const CACHE_MARKS: ReadonlySet<string> = new Set(['cacheControl', 'cache_control', 'cachePoint', 'promptCacheBreakpoint']);

/** The system prompt goes to `system`. */
export const aiSdk: ProviderFormat = {
  members: { system: 'system', messages: 'messages' },
  render: (turns, sent) => {
    const system = turns.flatMap((turn) => (turn.role === 'system' ? turn.texts : []));
    const messages = turns.flatMap((turn) => messagesOf(turn, sent));
    // Some of the providers behind the SDK want the user first.
    const first = messages.findIndex((message) => !message.startsWith('{"role":"system"'));
    if (first !== -1 && sent.set('message') && messages[first]?.startsWith('{"role":"assistant"')) messages.splice(first, 0, `{"role":"user","content":${quote(OPENING)}}`);
    return { system: system.length === 0 ? null : quote(system.join('\n\n')), messages };
  },
  systemSeparator: '\\n\\n',
  // The SDK refuses them without `allowSystemInMessages`.
  hasSystemMessages: false,
  // The provider is unknown, so the lowest limit holds: that of OpenAI's Chat Completions.
  idUnitsMax: 40,
  // The lowest again.
  fileLimits: ANTHROPIC_FILES,
  readsDocuments: true,
  sendsFile: (media) => fileText(media) === null,
  // The SDK's providers skip the reasoning of others.
  acceptsReasoning: () => true,
  acceptsPlain: () => true,
  thinkingLayout: 'parts',
  isVerbatim: (part) => (part.kind === 'custom' && isOpaque(part)) || (part.kind === 'reasoning-file' && dataOf(part) !== '' && stringOf(part.value, 'mediaType') !== ''),
  changeIn: (parts, metadata) => {
    const { providerOptions } = fieldsIn('ai-sdk', metadata);
    const names = Object.values(asObject(providerOptions)).flatMap((ofProvider) => Object.keys(asObject(ofProvider)));
    if (names.every((name) => CACHE_MARKS.has(name))) return null;
    const content = parts.flatMap(textsOfPart).join('\n\n');
    // Claude refuses a cache mark on an empty text.
    const settings = withMembers(JSON.stringify(providerOptions), (_provider, fields) => (content === '' && fields.startsWith('{') ? withMembers(fields, (name, value) => (CACHE_MARKS.has(name) ? null : value)) : fields));
    return { json: `{"role":"system","content":${quote(content)}${options(settings)}}`, isEmpty: content === '' && !names.includes('toolChanges') };
  },
  ownBlocksOf: ({ kind, value }) => {
    const output = kind === 'tool-result' || value['isModelOutput'] === true ? objectOf(value, 'output') : null;
    return output?.['type'] === 'content' ? newBlocksIn(output['value'], (block) => block['type'] === 'custom' || hasNewType(block)) : [];
  },
  // Only while Claude's turn is paused. @ai-sdk/openai would turn a result into a reference to an item that OpenAI does not have.
  serves: ({ id, part }, result) => result === null && part.value['providerExecuted'] === true && id.startsWith('srvtoolu_'),
};

function messagesOf(turn: Turn, sent: Sent): string[] {
  switch (turn.role) {
    case 'system':
      return turn.change === undefined ? [] : [turn.change.json];
    case 'user':
      return userMessages(turn.content);
    case 'assistant':
      return uiMessages(turn, aiSdk, resultOutput) ?? assistantMessages(turn, sent);
  }
}

/** A later result is a tool's message if the SDK has marked its call as running, which it does only for Claude. */
function userMessages(content: readonly Content[]): string[] {
  const callOf = (item: Content): Call | undefined => (item.type === 'text' && item.later?.after === 'running' && item.later.call.results[0]?.kind === 'tool-result' ? item.later.call : undefined);
  const results = content.flatMap((item) => callOf(item) ?? []).map((call) => `{"type":"tool-result","toolCallId":"${call.id}","toolName":${quote(call.name)},"output":${resultOutput(call)}${resultOptions(call)}}`);
  const rest = content.filter((item) => callOf(item) === undefined);
  const user = `{"role":"user","content":${oneOrMany(rest, rest.map(userPart))}}`;
  if (results.length === 0) return [user];
  return [`{"role":"tool","content":[${results.join(',')}]}`, ...(rest.length === 0 ? [] : [user])];
}

function assistantMessages(turn: AssistantTurn, sent: Sent): string[] {
  const parts: string[] = [];
  const results: string[] = [];
  const approvals = new Set<string>();
  // OpenRouter's provider repeats the reasoning of an answer in its first call.
  const isOutdated = turn.items.some((item) => item.type === 'reasoning' && item.isOutdated && gatewaySeal(item.part) !== '');
  for (const item of sentItems(turn, aiSdk)) {
    switch (item.type) {
      case 'text':
        // Anthropic refuses citations of a search that has become an ordinary call.
        parts.push(textPart(item.text, withoutOption(item.options, 'anthropic', 'citations')));
        break;
      case 'media':
        parts.push(filePart(item) ?? textPart(mediaNote(item)));
        break;
      case 'reasoning':
        parts.push(reasoningPart(item, sent));
        break;
      case 'verbatim':
        parts.push(verbatimPart(item.part));
        break;
      case 'call': {
        const decision = turn.next !== null || item.results.length > 0 || approvals.has(item.decision?.approvalId ?? '') ? null : item.decision;
        const isPaused = item.isServed && item.results.length === 0 && item.decision === null;
        // The provider that asked for an approval also runs the call.
        const providerExecuted = isPaused || (decision !== null && item.part.value['providerExecuted'] === true);
        // A hosted call that becomes an ordinary one needs the name of a function, unlike `mcp.order`.
        const name = quote(item.part.value['providerExecuted'] === true && !providerExecuted ? toolName(item.name, 64) : item.name);
        parts.push(`{"type":"tool-call","toolCallId":"${item.id}","toolName":${name},"input":${item.input}${providerExecuted ? ',"providerExecuted":true' : ''}${options(isOutdated ? withoutOption(item.options, 'openrouter', 'reasoning_details') : signedOptions(item))}}`);
        if (isPaused) break;
        if (decision !== null) {
          approvals.add(decision.approvalId);
          pushDecision(parts, results, { id: item.id, decision, providerExecuted });
        }
        if (decision?.approved !== true) results.push(`{"type":"tool-result","toolCallId":"${item.id}","toolName":${name},"output":${resultOutput(item)}${resultOptions(item)}}`);
      }
    }
  }
  if (parts.length === 0) return [];
  const message = `{"role":"assistant","content":${oneOrMany(turn.items, parts)}}`;
  return results.length === 0 ? [message] : [message, `{"role":"tool","content":[${results.join(',')}]}`];
}

/** The SDK runs an approved call before it asks the model, and tells the page of a denied one. */
function pushDecision(parts: string[], results: string[], { id, decision, providerExecuted }: { readonly id: string; readonly decision: Decision; readonly providerExecuted: boolean }): void {
  const { approvalId, approved, reason, request } = decision;
  const { signature, inputSchemaInput } = request;
  parts.push(JSON.stringify({ type: 'tool-approval-request', approvalId, toolCallId: id, signature, inputSchemaInput }));
  results.push(JSON.stringify({ type: 'tool-approval-response', approvalId, approved, ...(reason === '' ? {} : { reason }), ...(providerExecuted ? { providerExecuted } : {}) }));
}

/** One plain text goes as a string. */
function oneOrMany(items: readonly (AssistantItem | Content)[], parts: readonly string[]): string {
  const only = items.length === 1 ? items[0] : undefined;
  return only?.type === 'text' && only.options === '' ? quote(only.text) : `[${parts.join(',')}]`;
}

function options(text: string): string {
  return text === '' ? '' : `,"providerOptions":${text}`;
}

function textPart(text: string, providerOptions = ''): string {
  return `{"type":"text","text":${quote(text)}${options(providerOptions)}}`;
}

/** The SDK's providers for Vertex AI read the options of `google` too. */
function signedOptions({ options: given, thoughtSignature }: Call): string {
  if (thoughtSignature === undefined || given.includes('"thoughtSignature"')) return given;
  const others = given === '' ? '{}' : withMembers(given, (provider, fields) => (provider === 'google' ? null : fields));
  return `{"google":{"thoughtSignature":${quote(thoughtSignature)}}${others === '{}' ? '' : ','}${others.slice(1)}`;
}

function withoutOption(given: string, owner: string, option: string): string {
  if (!given.includes(`"${option}"`)) return given;
  return withMembers(given, (provider, fields) => (provider === owner ? withMembers(fields, (name, value) => (name === option ? null : value)) : fields));
}

function reasoningPart({ text, signature, redacted, encrypted, options: given }: ReasoningContent, sent: Sent): string {
  let providerOptions = given;
  // @ai-sdk/openai repeats the encrypted content in each part of a summary.
  if (encrypted !== '' && !sent.set(encrypted)) providerOptions = '';
  else if (given === '' && redacted !== '') providerOptions = `{"anthropic":{"redactedData":${quote(redacted)}}}`;
  else if (given === '' && signature !== '') providerOptions = `{"anthropic":{"signature":${quote(signature)}}}`;
  else if (given === '' && encrypted !== '') providerOptions = `{"openai":{"reasoningEncryptedContent":${quote(encrypted)}}}`;
  return `{"type":"reasoning","text":${quote(text)}${options(providerOptions)}}`;
}

function verbatimPart(part: StoredPart): string {
  const { kind, value } = part;
  const fields = kind === 'custom' ? `"kind":${quote(stringOf(value, 'kind'))}` : `"data":${quote(dataOf(part))},"mediaType":${quote(stringOf(value, 'mediaType'))}`;
  return `{"type":"${kind}",${fields}${options(optionsOf(part))}}`;
}

/** A model part has `data`, a UI part `url`. */
function dataOf({ value }: StoredPart): string {
  return stringOf(value, 'data') || stringOf(value, 'url');
}

function userPart(item: Content): string {
  if (item.type === 'text') return textPart(item.text, item.options);
  // Only a file can be cited. Providers refuse most other text files.
  const text = item.mediaType === 'text/plain' && item.options.includes('"citations"') ? null : fileText(item);
  if (text !== null) return textPart(text, item.options);
  // The SDK finds out the type of an image by itself.
  const at = item.data === '' ? item.url : item.data;
  return filePart(item) ?? (item.kind === 'image' && at !== '' ? `{"type":"image","image":${quote(at)}${options(item.options)}}` : textPart(mediaNote(item)));
}

/** A file needs its type; without it nobody could read it. */
function filePart({ kind, data, url, fileIds, mediaType, name, options: given, part }: MediaContent): string | null {
  const at = data === '' ? url : data;
  // The SDK throws for a reference that lacks the provider in use: content is preferred, and uploads in other layouts become notes.
  const isReference = at === '' && Object.keys(fileIds).length > 0 && ['providerReference', 'mediaType'].some((field) => field in part.value);
  const type = mediaType === '' && isReference && kind === 'image' ? 'image' : mediaType;
  if ((at === '' && !isReference) || type === '') return null;
  const source = isReference ? JSON.stringify({ type: 'reference', reference: fileIds }) : quote(at);
  return `{"type":"file","data":${source},"mediaType":"${type}"${name === '' ? '' : `,"filename":${quote(name)}`}${options(given)}}`;
}

function resultOptions({ results: [result] }: Call): string {
  return result === undefined ? '' : options(optionsOf(result, ['providerOptions', 'resultProviderMetadata']));
}

function resultOutput(call: Call): string {
  const outcome = outcomeOf(call);
  switch (outcome.form) {
    case 'text':
      return `{"type":"${outcome.failed ? 'error-text' : 'text'}","value":${quote(outcome.text)}}`;
    case 'json':
      return `{"type":"${outcome.failed ? 'error-json' : 'json'}","value":${outcome.text}}`;
    case 'denied':
      return `{"type":"execution-denied"${outcome.reason === '' ? '' : `,"reason":${quote(outcome.reason)}`}}`;
    case 'content':
      return contentOutput(outcome);
  }
}

function contentOutput({ content, failed }: Extract<Output, { readonly form: 'content' }>): string {
  const texts = content.flatMap((item) => (item.type === 'text' ? [item.text] : []));
  if (failed && texts.length === content.length) return `{"type":"error-text","value":${quote(texts.join('\n\n'))}}`;
  return `{"type":"content","value":[${content.map(outputPart).join(',')}]}`;
}

function outputPart(item: Content): string {
  if (item.type === 'text') return item.isPart === true ? item.text : textPart(item.text, item.options);
  const { kind, data, url, fileIds, mediaType, name, part } = item;
  const sort = kind === 'image' ? 'image' : 'file';
  const given = options(item.options);
  if (part.kind.endsWith('-reference')) return `{"type":"${part.kind}","providerReference":${JSON.stringify(fileIds)}${given}}`;
  if (data === '' && url === '') return filePart(item) ?? textPart(mediaNote(item));
  // Without its type the SDK would fetch the file itself, for every model.
  if (url !== '' && kind === 'image') return `{"type":"image-url","url":${quote(url)}${given}}`;
  if (url !== '' && mediaType !== '') return `{"type":"file-url","url":${quote(url)},"mediaType":"${mediaType}"${given}}`;
  if (data === '' || mediaType === '') return textPart(mediaNote(item));
  return `{"type":"${sort}-data","data":${quote(data)},"mediaType":"${mediaType}"${sort === 'file' && name !== '' ? `,"filename":${quote(name)}` : ''}${given}}`;
}
