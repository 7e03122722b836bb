/** Subjects of `live`: an application, its servers and its guarantee. */
import { resolve } from 'node:path';
import { missingPackage, missingPython } from '../packages/index.ts';
import { fastpaca } from '../subjects/fastpaca.ts';
import { redis } from '../subjects/redis.ts';
import type { Servers } from '../subjects/types.ts';
import type { Program, PythonProgram } from './types.ts';

export interface Subject {
  readonly name: string;
  readonly program: Program | PythonProgram;
  /** Subjects with the same object share the running servers. */
  readonly servers: Servers;
  /** Checkout whose client is used. */
  readonly root: string;
  /** Subject that does the same on Redis; null for those on Redis. */
  readonly counterpart: string | null;
  readonly guarantee: string;
  /** Command that installs what the application lacks. */
  readonly missing: string | null;
}

const HERE = resolve(import.meta.dirname, '../..');
const STORE =
  'The reader gets a token once a majority of the replicas has synced it. ' +
  'It can resume after the loss of a node or of the writer. Failover is automatic.';
const REDIS =
  'The reader gets a token once the primary has synced it; no replica is awaited. ' +
  'A failover is not automatic, and can lose tokens and messages.';

export function allSubjects(): Subject[] {
  const store = fastpaca();
  const subject = (
    program: Subject['program'],
    rest: Partial<Subject> & { guarantee: string },
  ): Subject => ({
    name: program,
    program,
    servers: rest.counterpart ? store : redis,
    root: HERE,
    counterpart: null,
    missing: null,
    ...rest,
  });
  return [
    subject('client', { counterpart: 'redis', guarantee: `Drafts, JavaScript client. ${STORE}` }),
    subject('redis', {
      missing: missingPackage('redis'),
      guarantee: `XADD and PUBLISH for each token, \`appendfsync always\`, two replicas. ${REDIS}`,
    }),
    subject('answer', {
      counterpart: 'resumable-stream',
      guarantee: `\`answer()\` with \`streamText\`. The page that asked is fed directly. ${STORE}`,
    }),
    subject('resumable-stream', {
      missing: missingPackage('resumable-stream'),
      guarantee:
        '`streamText`, with the package on Redis. The page that asked is fed directly. ' +
        "Tokens are kept only in the writer's memory, and are lost with it. " +
        'Messages are synced on the primary only.',
    }),
    subject('python', {
      counterpart: 'python-redis',
      missing: missingPython(),
      guarantee: `Drafts, \`AsyncClient\`. ${STORE}`,
    }),
    subject('python-redis', {
      missing: missingPython(),
      guarantee: `As redis, with \`redis.asyncio\` and one round trip for each token. ${REDIS}`,
    }),
  ];
}

/** The subjects on the store again, with the nodes and the clients of another checkout. */
export function inCheckout(subjects: readonly Subject[], path: string): Subject[] {
  const root = resolve(path);
  const servers = fastpaca(path, root);
  return subjects
    .filter(({ counterpart }) => counterpart !== null)
    .map((subject) => ({
      ...subject,
      name: `${subject.name} of ${path}`,
      servers,
      root,
      guarantee: `As ${subject.name}.`,
    }));
}
