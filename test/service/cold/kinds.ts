/** Cold conversations of every kind on real nodes, and all answers about them. */
import assert from 'node:assert/strict';
import { call, until, type NodeProcess } from '../../support/processes.ts';
import { answersAbout, createKinds } from '../conversation-kinds.ts';

export const COOLING = { FASTPACA_TAIL_KEEP: '2', FASTPACA_COLD_AFTER_MS: '1000' };
/** All kinds but the one with a draft, and the purged one. */
export const COLD_KINDS = 8;
const PATIENCE_MS = 60_000;
/** The progress of jobs. The preview of `trimmed` begins with the first question that the nodes have. */
const VARYING =
  /"archived_seq":\d+,"trimmed_seq":\d+|"first":\{"role":"user","parts":\[\{"type":"text","text":"[ac]"\}\]\}/g;
/** Releases before 0.5.0 advised a PUT for an erased id. */
const ADVICE = /(?<=no context \\"purged\\"\.)(?:[^"\\]|\\.)*/;
/** Releases before 0.6.0 lack this field. */
const SET_BY = /"set_by":\{[^}]*\},/g;
const READS = [
  '/contexts?order=updated_at&include=preview',
  '/contexts?order=last_message_at&include=last_message',
  '/contexts/compacted/costs',
  '/contexts/trimmed/tail',
  '/contexts/compacted/find?q=says',
  '/contexts/compacted/context?at_version=20',
  '/contexts/trimmed/context?at_version=3',
  '/contexts/edited/context?at_version=9',
  '/contexts/edited/messages/by-id/m-1',
  '/recall?prefix=co&q=says',
  '/costs?by=context',
];

export class Kinds {
  readonly #headers: Record<string, string>;
  #ids: string[] = [];

  constructor(tenant: string) {
    this.#headers = { 'fastpaca-tenant': tenant };
  }

  async create(node: NodeProcess): Promise<void> {
    await this.appendAndTrim(node);
    this.#ids = [...(await createKinds(node.url, this.#headers)), 'trimmed'];
  }

  /** `line`: the method and the path below /v1. */
  async send({ url }: NodeProcess, line: string, body?: object) {
    const [method, path] = line.split(' ');
    const answer = await call(`${url}/v1${path}`, method, body, this.#headers);
    assert.ok(answer.status < 300, `${line}: ${answer.text}`);
    return answer;
  }

  /** By path. */
  async answers(node: NodeProcess): Promise<Record<string, string>> {
    const answers = await answersAbout(node.url, this.#ids, this.#headers);
    const read = async (path: string) => [path, (await this.send(node, `GET ${path}`)).text];
    Object.assign(answers, Object.fromEntries(await Promise.all(READS.map(read))));
    const steady = Object.entries(answers).map(([path, text]) => [
      path,
      text.replace(VARYING, '').replace(ADVICE, '').replace(SET_BY, ''),
    ]);
    return Object.fromEntries(steady);
  }

  /** Appends to the conversation `trimmed`, and waits until the nodes keep only its tail. */
  async appendAndTrim(node: NodeProcess): Promise<void> {
    const path = '/contexts/trimmed';
    const messages = ['a', 'b', 'c', 'd'].map((content) => ({ role: 'user', content }));
    await this.send(node, `POST ${path}/messages`, { messages, create: true });
    await this.send(node, `POST ${path}/compact`, { replacement: messages.slice(0, 1) });
    const isTrimmed = async (): Promise<boolean> => {
      const { json } = await this.send(node, `GET ${path}`);
      return json['trimmed_seq'] === Number(json['last_seq']) - 2;
    };
    await until('a trim', isTrimmed, PATIENCE_MS);
  }
}

export async function coldCount({ url }: NodeProcess): Promise<number> {
  const { text } = await call(`${url}/metrics`);
  return Number(/^fastpaca_contexts_cold (\d+)$/m.exec(text)?.[1]);
}

/** Waits until these nodes together have so many replicas of cold conversations. */
export async function untilCold(nodes: readonly NodeProcess[], replicas: number): Promise<void> {
  const counts = () => Promise.all(nodes.map(coldCount));
  const agrees = async () => (await counts()).reduce((sum, count) => sum + count) === replicas;
  await until(`${replicas} cold replicas`, agrees, PATIENCE_MS, async () => `${await counts()}`);
}
