/** The requests of real programs in all three APIs, as their scripts read them. */

/** A part of a message. All fields but the first two are those of the Messages API. */
export interface Block {
  readonly type?: string;
  readonly text?: string;
  readonly name?: string;
  readonly input?: object;
  readonly content?: string | readonly Block[];
  readonly signature?: string;
}

/** A message of Chat Completions or of the Messages API, or an item of the Responses API. */
export interface Item {
  readonly type?: string;
  readonly role?: string;
  readonly content?: string | readonly Block[] | null;
  readonly output?: string;
  readonly name?: string;
  readonly arguments?: string;
  readonly tools?: readonly object[];
  readonly tool_calls?: readonly { readonly function: Item }[];
}

export interface Body {
  readonly model: string;
  readonly stream?: boolean;
  readonly stream_options?: { readonly include_usage?: boolean };
  readonly instructions?: string;
  readonly system?: string | readonly Block[];
  readonly thinking?: object;
  readonly tools?: readonly object[];
  readonly messages?: readonly Item[];
  readonly input?: readonly Item[];
}

export function itemsOf(body: Body): readonly Item[] {
  return body.messages ?? body.input ?? [];
}

export function blocksOf({ content }: Item): readonly Block[] {
  return typeof content === 'string' ? [{ type: 'text', text: content }] : (content ?? []);
}

export function textOf(item: Item): string {
  const texts = blocksOf(item).map((block) => block.text ?? textOf(block));
  return item.output ?? texts.join('');
}

/** The text of the newest question or result. Pydantic AI can put a system message after it. */
export function lastTextOf(body: Body): string {
  return textOf(itemsOf(body).findLast(({ role }) => role !== 'system') ?? {});
}
