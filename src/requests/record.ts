/** Makes the record of a request that the gateway has sent. */
import { hash } from 'node:crypto';
import { asObject, isJson } from '../base/json.ts';
import { ByteSlices } from '../base/pause.ts';
import { OUTLINE_ROW, REQUEST_MESSAGES_MAX, Slot, systemText } from '../contexts/index.ts';
import { REQUEST_ROW_BYTES_MAX } from '../contexts/index.ts';
import type { CallRecord, RequestOutline } from '../contexts/index.ts';
import {
  hasMoreValues,
  PARSED_VALUES_MAX,
  splitMessages,
  WIDE_BYTES_MIN,
} from '../ingest/index.ts';
import { speakerNamed } from '../messages/roles.ts';
import type { SourcesQuery } from '../queries/index.ts';
import type { RecordSources } from '../reads/index.ts';
import { Comparison, labelsPiece, messagesIn, piecesOf } from './comparison.ts';
import type { SentRequest } from './comparison.ts';
import { encodeRequest, NO_SOURCES, storedForm, type Encoding } from './encode.ts';

const PROMPT_BYTES = 8;
/** Larger parameters or tools are not searched for credentials. A row has no space for them anyway. */
const SETTING_BYTES_MAX = 4 * REQUEST_ROW_BYTES_MAX;
const NONE = Buffer.alloc(0);
export const NO_OUTLINE: Encoding['outline'] = {
  listBytes: 0,
  listHash: NONE,
  systemCount: 0,
  toolsHash: NONE,
  prompt: NONE,
};

export interface Recording {
  /** False: only the labels and the digest of the prompt are recorded. */
  readonly keepsRequest: boolean;
  /** The number of messages that the log has got since the previous request. */
  readonly newMessages: number;
  /** Resolves to null if the store fails. */
  readonly read: (query: Omit<SourcesQuery, 'toSeq'>) => Promise<RecordSources | null>;
}

export type RequestRecord = Pick<CallRecord, 'prompt' | 'request'>;

export async function recordOf(sent: SentRequest, recording: Recording): Promise<RequestRecord> {
  const { keepsRequest, newMessages, read } = recording;
  const { front, list } = piecesOf(sent);
  const sources = (keepsRequest ? await read({ last: newMessages }) : null) ?? NO_SOURCES;
  const before = OUTLINE_ROW.decode(sources.outline);
  const slices = new ByteSlices();
  const { continues, messages, ...ofList } = await messagesIn(list, before, slices);
  const comparison = new Comparison(before);
  for (const piece of front) {
    comparison.next(piece);
    await slices.spend(piece.length);
  }
  if (continues) comparison.keep(Slot.messages, comparison.lengthBefore - Slot.messages);
  const fits =
    comparison.length + messages.length <= Slot.messages + REQUEST_MESSAGES_MAX &&
    front.slice(0, Slot.system).every(isRecordable);
  for (const message of keepsRequest && fits ? messages : []) {
    await slices.spend(message.length);
    if (continues) comparison.add(message);
    else comparison.next(message);
  }
  await slices.spend(list.length);
  const all = () => (continues ? splitMessages(list).map(({ json }) => json) : messages);
  const outline = { ...ofList, ...(await promptOf(front, all, { comparison, before, slices })) };
  await slices.spend(list.length + (front[Slot.system]?.length ?? 0));
  const encoding = { comparison, sources, before, outline, readMore: read };
  const request = keepsRequest && fits ? await encodeRequest(encoding) : null;
  return { prompt: outline.prompt, request: request ?? (await onlyLabels(sent)) };
}

/** Whether a row may get these parameters or tools. The gateway has not validated their wide values. */
function isRecordable(setting: Buffer): boolean {
  if (setting.length > SETTING_BYTES_MAX) return false;
  return setting.length < WIDE_BYTES_MIN || isJson(setting.toString('latin1'));
}

/** Encodes a row that has only the call's labels. Null if the call has none. */
export async function onlyLabels({ labels }: Pick<SentRequest, 'labels'>) {
  const piece = labelsPiece(labels);
  if (piece.length === 0) return null;
  const comparison = new Comparison(null);
  comparison.add(piece);
  const encoding = { comparison, sources: NO_SOURCES, before: null, outline: NO_OUTLINE };
  return encodeRequest({ ...encoding, readMore: async () => null });
}

/** The digest of the system prompt and the tools. It reads only what has changed. */
async function promptOf(
  front: readonly Buffer[],
  messages: () => readonly Buffer[],
  { comparison, before, slices }: Pick<Encoding, 'comparison' | 'before'> & { slices: ByteSlices },
): Promise<Pick<RequestOutline, 'systemCount' | 'toolsHash' | 'prompt'>> {
  // An imported request has no hash of its list, nor of its tools.
  const known = before?.listBytes === 0 ? null : before;
  // The message after the system prompt shows that the prompt has not grown.
  if (known && comparison.isSame(Slot.tools, Slot.messages + known.systemCount + 1))
    return { systemCount: known.systemCount, toolsHash: known.toolsHash, prompt: known.prompt };
  const all = messages();
  const spoken = all.findIndex((json) => !isSystem(json));
  const systemCount = spoken === -1 ? all.length : spoken;
  const text = systemText([front[Slot.system] ?? NONE, ...all.slice(0, systemCount)]);
  await slices.spend(text.length);
  const hasSameTools = known !== null && comparison.isSame(Slot.tools, Slot.system);
  const toolsHash = hasSameTools ? known.toolsHash : toolsHashOf(front[Slot.tools] ?? NONE);
  const hasPrompt = text !== '' || toolsHash.length > 0;
  const prompt = hasPrompt ? digestOf(`${toolsHash.toHex()} ${text}`) : NONE;
  return { systemCount, toolsHash, prompt };
}

function isSystem(message: Buffer): boolean {
  if (!message.includes('"system"') && !message.includes('"developer"')) return false;
  return speakerNamed(String(asObject(JSON.parse(message.toString()))['role'])) === 'system';
}

/** Equal whatever the spacing of the JSON, its credentials and its cache marks, unless the tools are too large to parse. */
function toolsHashOf(tools: Buffer): Uint8Array {
  if (tools.length === 0) return NONE;
  if (!isRecordable(tools) || hasMoreValues(tools, PARSED_VALUES_MAX)) return digestOf(tools);
  const all: unknown[] = [JSON.parse(storedForm(tools, Slot.tools).toString())].flat();
  const unmarked = all.map((tool) => ({ ...asObject(tool), cache_control: undefined }));
  return digestOf(JSON.stringify(unmarked));
}

function digestOf(text: string | Buffer): Uint8Array {
  return hash('sha256', text, 'buffer').subarray(0, PROMPT_BYTES);
}
