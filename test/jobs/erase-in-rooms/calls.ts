/** The steps of a story that call the gateway, in its three APIs. A call would wait for an open draft. */
import { delta, endChat, say, type Api, type Script } from '../../support/model/index.ts';
import { call, until, type Answer } from '../../support/processes.ts';
import { PLAIN_ANSWER, PLAIN_QUESTION, textOf } from './layouts.ts';
import { NOBODY } from './oracle.ts';
import { answerInText, ask, finishAllDrafts, type Step } from './steps.ts';
import { nameOf, type Content, type StoredMessage, type Story } from './story.ts';

const APIS: readonly Api[] = ['chat', 'responses', 'messages'];

interface ModelCall {
  readonly api: Api;
  readonly person: string;
  readonly question: Content;
  readonly script: Script;
  readonly stream: boolean;
  readonly headers?: Record<string, string>;
}

/** The gateway's messages have no ids. */
function withoutId(content: Content): Content {
  return { ...content, id: undefined };
}

function send(story: Story, modelCall: ModelCall): Promise<Answer> {
  const { api, person, question, script, stream, headers } = modelCall;
  const user = person === NOBODY ? undefined : person;
  const messages = [{ role: 'user', content: textOf(question.marker) }];
  const { path, fields } = {
    chat: { path: '/chat/completions', fields: { messages, user } },
    responses: { path: '/responses', fields: { input: messages, user } },
    messages: {
      path: '/v1/messages',
      fields: { messages, max_tokens: 100, metadata: { user_id: user } },
    },
  }[api];
  story.site.scripts.set(question.marker, script);
  story.room.hasCalls = true;
  story.note(`${nameOf(person)} calls ${path}${headers ? ', marked as a retry' : ''}`);
  return call(story.urlOf(path), 'POST', { model: 'gpt-4o', stream, ...fields }, headers);
}

function newMessages(story: Story): Promise<StoredMessage[]> {
  return story.messages(`from_seq=${story.room.lastSeq + 1}`);
}

/** Each API has its own parts, and a program that stores the message again sends those. */
function record(story: Story, stored: StoredMessage, content: Content, author: string): void {
  const { seq, role, parts } = stored;
  const json = JSON.stringify({ role, parts });
  const build = (text: string): object => JSON.parse(json.replace(textOf(content.marker), text));
  story.record(seq, { ...content, layout: { ...content.layout, build } }, author);
}

type Speech = Pick<ModelCall, 'person' | 'question' | 'headers'>;

async function complete(story: Story, speech: Speech): Promise<void> {
  const { person, question } = speech;
  const reply = withoutId(story.newContent(PLAIN_ANSWER));
  const script: Script = (seen) => say(seen, textOf(reply.marker));
  const modelCall = { ...speech, script, api: story.pick(APIS), stream: story.oneIn(2) };
  const { status, text } = await send(story, modelCall);
  if (status !== 200) return story.violate('a call fails', `${status} ${text}`);
  const [first, second] = await newMessages(story);
  if (first === undefined || second === undefined)
    return story.violate('a message is lost', `the question of ${nameOf(person)} is not stored`);
  record(story, first, question, person);
  record(story, second, reply, person);
}

export const callModel: Step = async (story) => {
  await finishAllDrafts(story);
  const question = withoutId(story.newContent(PLAIN_QUESTION));
  await complete(story, { person: story.oneIn(6) ? NOBODY : story.person(), question });
};

/** One person says something, by REST or to the model. Another says the same words to the model. */
export const repeatWordsToModel: Step = async (story) => {
  await finishAllDrafts(story);
  const question = withoutId(story.newContent(PLAIN_QUESTION));
  const first = story.person();
  if (story.oneIn(3)) {
    await complete(story, { person: first, question });
  } else {
    await story.append(question, first);
    if (story.oneIn(4)) await answerInText(story);
  }
  story.note('the same words again:');
  // OpenAI's and Anthropic's packages send this header if the first attempt did not arrive.
  const retry = story.oneIn(3) && { headers: { 'x-stainless-retry-count': '1' } };
  await complete(story, { person: story.person(first), question, ...retry });
};

/** Begins a call whose answer streams until `story.endCall`. No other step may follow before that. */
export const beginCall: Step = async (story) => {
  await finishAllDrafts(story);
  if (story.oneIn(2)) await ask(story);
  const { room } = story;
  const person = story.oneIn(3) ? NOBODY : story.person();
  const question = withoutId(story.newContent(PLAIN_QUESTION));
  const reply = withoutId(story.newContent(PLAIN_ANSWER));
  let release: (() => void) | undefined;
  const script: Script = (seen) => {
    delta(seen, { role: 'assistant', content: textOf(reply.marker) });
    release = () => endChat(seen);
  };
  const request = send(story, { api: 'chat', person, question, script, stream: true });
  // An erasure may break the stream off.
  const ended = request.catch(() => undefined);
  const isRunning = async () => release !== undefined && (await newMessages(story)).length > 0;
  await until(`the call in ${story.id}`, isRunning);
  story.record(room.lastSeq + 1, question, person);
  const owners = person === NOBODY ? room.askers().owners : [person];
  story.note('the call runs');

  story.endCall = async (erased) => {
    story.endCall = undefined;
    release?.();
    await ended;
    const [stored] = await newMessages(story);
    if (stored === undefined) return story.note('the call ends without an answer');
    record(story, stored, reply, person);
    if (owners.includes(erased))
      story.violate('an answer to her is stored after her erasure', `message ${stored.seq}`);
  };
};
