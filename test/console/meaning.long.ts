/** The console says whether meaning took part in a recall. */
import { after, test } from 'node:test';
import { ABOUT_DOG, PUPPY, SMALL_TALK, startPostgres } from '../models/meaning/site.ts';
import { startEmbeddings } from '../support/model/embeddings.ts';
import { until } from '../support/processes.ts';
import { ConsoleBrowser } from './setup.ts';

const model = await startEmbeddings();
after(() => model.close());
const postgres = await startPostgres();

test('search, the conversation, why and the window name the meaning', async (t) => {
  const browser = await ConsoleBrowser.start(1, {
    FASTPACA_ARCHIVER_ENABLED: 'true',
    DATABASE_URL: postgres.url,
    FASTPACA_EMBEDDING_MODEL: 'm',
    FASTPACA_EMBEDDING_URL: model.url,
  });
  t.after(() => browser.stop());
  const shows = (name: string, link: string, texts: readonly string[]): Promise<void> =>
    browser.inAllViews(`meaning-${name}`, link, async (page) => {
      for (const text of texts) await page.getByText(text).first().waitFor();
    });
  const policy = { strategy: 'last_n', config: { recall_tokens: 150 } } as const;
  const chat = browser.client.context('pets', { token_budget: 400, policy });
  await chat.append([PUPPY, ...SMALL_TALK].map((content) => ({ role: 'user', content })));
  const recall = () => browser.client.recall(ABOUT_DOG, { context: 'pets' });
  await until('the vectors', async () => JSON.stringify(await recall()).includes('Rex'));
  await shows('search', '#/search?context=pets&q=dog', [PUPPY, 'No word matches']);

  const { version } = await chat.append({ role: 'user', content: ABOUT_DOG });
  await chat.append({ role: 'assistant', content: 'I know it.' });
  const notes = ['Recall goes by words and meaning.', 'Recalled passages are not stored'];
  await shows('conversation', '#/conversations/pets?seq=62', notes);
  await shows('why', '#/conversations/pets/why?q=Rex', ['Recall finds it', ...notes]);
  await shows('window', `#/conversations/pets/window?version=${version}`, notes);
});
