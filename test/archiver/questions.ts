/** The questions of docs/analytics.md. */
import { readFileSync } from 'node:fs';

export const ANALYTICS_PAGE = readFileSync(
  new URL('../../docs/analytics.md', import.meta.url),
  'utf8',
);

export const QUESTIONS = [
  ...ANALYTICS_PAGE.matchAll(/### ([^\n]+)\n\n```sql\n(.*?)```\n```text\n(.*?)```/gs),
].map(([, question = '', sql = '', output = '']) => ({ question, sql, output }));
