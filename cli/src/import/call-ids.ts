/** Gives ids to tool calls and results that have none, since the store pairs them by id. */
import { partType } from '../../../src/base/parts/part-types.ts';
import { classifyPart } from '../../../src/base/parts/tool-parts.ts';
import { PartRole } from '../../../src/contexts/index.ts';
import { speakerNamed } from '../../../src/base/roles.ts';
import { objectIn, type ForeignMessage, type Json } from '../formats/index.ts';

/** Calls that a result is looked up in. Older ones stay unanswered. */
const OPEN_MAX = 256;
/** Calls that are remembered to tell whether a result has one. */
const KNOWN_MAX = 10_000;

interface Call {
  readonly id: string;
  readonly name: unknown;
}

/** Takes the messages of one conversation in order. */
export class CallIds {
  #count = 0;
  #open: Call[] = [];
  #answered: Call | undefined;
  readonly #known = new Set<string>();

  /** Whether a linked message has a result that answers no earlier call. */
  lacksCall({ role, parts }: ForeignMessage): boolean {
    const found = parts
      .map((part) => classifyPart(part))
      .filter(({ role }) => role !== PartRole.none);
    for (const { role: kind, callId } of found)
      if (kind !== PartRole.result) this.#known.add(callId);
    for (const oldest of this.#known) {
      if (this.#known.size <= KNOWN_MAX) break;
      this.#known.delete(oldest);
    }
    if (found.length === 0) return speakerNamed(role) === 'tool';
    return found.some(({ callId }) => !this.#known.has(callId));
  }

  /** For a part of a message that `lacksCall` has seen. */
  isUnpaired(part: Json): boolean {
    const { role, callId } = classifyPart(part);
    return role === PartRole.result && !this.#known.has(callId);
  }

  link(message: ForeignMessage): ForeignMessage {
    const speaker = speakerNamed(message.role);
    if (speaker === 'assistant') [this.#open, this.#answered] = [[], undefined];
    const parts = message.parts.map((part) => this.#linkPart(part));
    if (speaker !== 'tool' || parts.some((part) => classifyPart(part).role !== PartRole.none)) {
      return { ...message, parts };
    }
    const id = this.#answer(message.metadata?.['name'] ?? message.metadata?.['tool_name']);
    return {
      ...message,
      parts: id === undefined ? parts : parts.map((part) => ({ ...part, tool_call_id: id })),
    };
  }

  #linkPart(part: Json): Json {
    const type = String(partType(part));
    const inner = objectIn(part[type]);
    const name = inner['name'] ?? part['name'];
    if (type === 'functionCall' && !inner['id']) {
      return { ...part, [type]: { ...inner, id: this.#call(name) } };
    }
    if (type === 'functionResponse' && !inner['id']) {
      return { ...part, [type]: { ...inner, id: this.#answer(name) } };
    }
    const { role, callId } = classifyPart(part);
    if (role === PartRole.call) this.#call(name, callId);
    if (role === PartRole.result) this.#open = this.#open.filter(({ id }) => id !== callId);
    if (role !== PartRole.none) return part;
    if (type === 'function' || type === 'tool_use') {
      return {
        ...part,
        id: this.#call(name, typeof part['id'] === 'number' ? String(part['id']) : undefined),
      };
    }
    return type === 'tool_result' ? { ...part, tool_use_id: this.#answer(name) } : part;
  }

  #call(name: unknown, id = `call_import_${++this.#count}`): string {
    if (this.#open.push({ id, name }) > OPEN_MAX) this.#open.shift();
    return id;
  }

  /** The oldest open call of that name, or else of any name. */
  #answer(name: unknown): string | undefined {
    const index = this.#open.findIndex((call) => call.name === name);
    // ChatGPT's browser answers one call with several messages.
    if (index === -1 && name !== undefined && this.#answered?.name === name)
      return this.#answered.id;
    [this.#answered] = this.#open.splice(Math.max(0, index), 1);
    return this.#answered?.id;
  }
}
