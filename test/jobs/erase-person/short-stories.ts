/** Conversations of a few writes, in which a single write decides the owner, the naming or the bill. */
import { NOBODY, type Conversation } from './rules.ts';
import type { Site } from './site.ts';
import * as writes from './writes.ts';

const { announce, answerByAgent, append, create, createByBackend, moderate } = writes;
const { fork, reportUsage, setTitle, vote } = writes;

/** One for each rule, so that every seed reaches it. Each ends with a call of its creator or first asker. */
export async function tellFixedStories(site: Site): Promise<void> {
  const ada = { site, person: site.ada };
  const bob = { site, person: site.people[1] ?? NOBODY };
  const backend = { site, person: NOBODY };
  const stories: [() => Promise<Conversation>, ...[writes.Write, writes.Writer][]][] = [
    [() => create(ada), [setTitle, backend], [append, backend], [reportUsage, backend]],
    [() => create(ada), [append, bob]],
    [() => create(ada), [setTitle, backend], [vote, bob]],
    [() => create(ada), [setTitle, ada], [fork, bob], [fork, backend]],
    [() => create(bob), [append, ada], [setTitle, backend], [fork, ada]],
    [() => create(bob), [moderate, ada]],
    [() => create(bob), [vote, ada]],
    [() => create(bob), [setTitle, ada]],
    [() => create(bob), [announce, ada]],
    [() => createByBackend(ada), [setTitle, backend]],
    [() => createByBackend(ada), [announce, ada]],
    [() => createByBackend(ada), [append, backend]],
    [() => createByBackend(ada), [answerByAgent, ada], [moderate, bob]],
    [() => createByBackend(ada, { greets: true })],
  ];
  for (const [begin, ...steps] of stories) {
    const from = site.conversations.length;
    const conversation = await begin();
    for (const [write, writer] of steps) await write(writer, conversation);
    for (const each of site.conversations.slice(from)) {
      const asker = each.personOf(each.turns[0]?.question ?? '');
      await reportUsage({ site, person: each.creator || asker }, each);
    }
  }
}

/** She or the backend makes most of the writes, so that it often stays hers. */
export async function tellRandomStory(site: Site): Promise<void> {
  const [ada = NOBODY, bob = NOBODY] = site.people;
  const anyone = () => ({ site, person: site.pick([ada, ada, NOBODY, NOBODY, bob]) });
  await site.pick([create, createByBackend])(anyone());
  const latest = () => site.conversations.at(-1) as Conversation;
  for (const write of site.shuffled(writes.EVERY_ROUTE).slice(0, 3)) {
    await site.maybeReadFeed();
    await write(anyone(), latest());
  }
  await reportUsage(anyone(), latest());
}
