/** The ways to delete a word that the manual shows. */
import assert from 'node:assert/strict';
import { until } from '../../support/processes.ts';
import { patientCall } from './site.ts';
import type { Kind, Story } from './story.ts';

export interface Way {
  readonly kinds: readonly Kind[];
  /** `prompts`: the log may keep the word. `rows`: the node's files keep it for some hours. */
  readonly reach: 'prompts' | 'rows' | 'files';
  /** Ada's conversation takes further turns. */
  readonly goesOn?: true;
  readonly needsUser?: true;
  readonly run: (story: Story) => Promise<unknown>;
}

const PRIVATE = ['app', 'own', 'stored'] as const;
const BY_PROGRAM = { kinds: ['app', 'own'], reach: 'prompts', goesOn: true } as const;
const BY_REST = { kinds: ['stored', 'room'], reach: 'prompts', goesOn: true } as const;
const WHOLE = { kinds: PRIVATE, reach: 'files' } as const;

/** The planted message, in any one of the conversations that the gateway has made of the chat. */
async function findPlanted(story: Story): Promise<{ path: string; seq: number }> {
  const found = [];
  for (const id of story.contexts.keys()) {
    if (story.forks.includes(id)) continue;
    const log = await story.log(id, 'include=branches');
    const planted = log.findLast((message) => message.role === 'user' && story.has(message));
    if (planted !== undefined) found.push({ path: `/contexts/${id}`, seq: planted.seq });
  }
  return story.dice.pick(found);
}

/** Makes a call about the planted message, and waits for any erasure that it begins. */
function atPlanted(act: (story: Story, path: string, seq: number) => Promise<unknown>): Way['run'] {
  return async (story) => {
    const { path, seq } = await findPlanted(story);
    await act(story, path, seq);
    await until('the erasure', async () => !(await story.rest('GET', path)).erasing, 180_000);
    await editOut(story);
  };
}

/** A summary by Claude that has the word goes, like the question that had it. */
async function editOut(story: Story): Promise<void> {
  story.ada.history = story.ada.history.flatMap((message) => {
    if (!story.has(message)) return [message];
    return message.role === 'user' ? [{ ...message, content: story.question() }] : [];
  });
}

async function dropExchange(story: Story): Promise<void> {
  const { history } = story.ada;
  const at = history.findIndex((message) => story.has(message));
  assert.ok(at >= 0);
  story.ada.history = history.toSpliced(at, history[at]?.role === 'user' ? 2 : 1);
}

async function empty(story: Story): Promise<void> {
  const path = `/contexts/${story.ada.context}`;
  const { version } = await story.rest('GET', path);
  await story.erase(`${path}?purge=true&keep_id=true&if_version=${version}`);
  story.ada.history = [];
}

async function expire(story: Story): Promise<void> {
  const { url } = story.ada.options;
  await story.change('PUT', '', { ttl_seconds: 1 });
  await until('the expiry', async () => (await patientCall(url)).status === 404);
  const rows = 'SELECT FROM messages WHERE context_id = $1';
  const isGone = async () =>
    (await story.site.postgres.query(rows, [story.ada.context])).length === 0;
  await until('the rows to leave the archive', isGone, 180_000);
}

const eraseBy = (filter: (story: Story) => string) => (story: Story) =>
  story.erase(`/contexts?purge=true&${filter(story)}`);
const byUserId = ({ ada }: Story) => `metadata.user_id=${ada.options.user}`;
const WITHOUT_CARD = { message: { role: 'user', content: 'Question without a number.' } };

export const WAYS = {
  'the program edits it out': { ...BY_PROGRAM, run: editOut },
  'the program drops the exchange': { ...BY_PROGRAM, run: dropExchange },
  'an edit': {
    ...BY_REST,
    run: atPlanted((story, _, seq) => story.change('PUT', `/messages/${seq}`, WITHOUT_CARD)),
  },
  'a removal': {
    ...BY_REST,
    run: atPlanted((story, _, seq) => story.change('DELETE', `/messages/${seq}`)),
  },
  'a rewind': {
    ...BY_REST,
    kinds: ['stored'],
    run: atPlanted((story, _, seq) => story.change('POST', '/rewind', { to_seq: seq - 1 })),
  },
  'the erasure of the message': {
    kinds: [...PRIVATE, 'room'],
    reach: 'files',
    goesOn: true,
    run: atPlanted((story, path, seq) =>
      story.rest('DELETE', `${path}/messages/${seq}?erase=true`),
    ),
  },
  'a rewind that erases': {
    ...WHOLE,
    goesOn: true,
    run: atPlanted((story, path, seq) =>
      story.rest('POST', `${path}/rewind?erase=true`, { to_seq: seq - 1 }),
    ),
  },
  'a purge': { ...WHOLE, run: (story) => story.erase(`/contexts/${story.ada.context}?purge=true`) },
  'a purge that keeps the id': { ...WHOLE, goesOn: true, run: empty },
  'the erasure of the person': {
    kinds: [...PRIVATE, 'room'],
    reach: 'files',
    needsUser: true,
    run: eraseBy(({ ada }) => `user=${ada.options.user}`),
  },
  'an erasure by metadata': { ...WHOLE, needsUser: true, run: eraseBy(byUserId) },
  'an erasure by age': {
    ...WHOLE,
    needsUser: true,
    run: eraseBy((story) => `${byUserId(story)}&updated_before=${new Date().toISOString()}`),
  },
  'an erasure by prefix': {
    ...WHOLE,
    kinds: ['own', 'stored'],
    run: eraseBy(({ app }) => `prefix=${app}-ada-`),
  },
  'the erasure of the tenant': { ...WHOLE, run: (story) => story.erase(`/tenants/${story.app}`) },
  'an expiry': { kinds: ['own', 'stored'], reach: 'rows', run: expire },
} as const satisfies Record<string, Way>;

export type WayName = keyof typeof WAYS;
