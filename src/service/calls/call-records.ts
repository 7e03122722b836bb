/** Reads and imports the records of calls. All methods throw ApiError. */
import { decoded } from '../../base/codec.ts';
import { nullOn } from '../../base/errors.ts';
import { parseExact } from '../../base/exact-json.ts';
import { membersOf, type JsonObject } from '../../base/json.ts';
import { ByteSlices } from '../../base/pause.ts';
import type { Command, CommandOf, Reply } from '../../contexts/index.ts';
import { accepted, type Freshness, type SourcesQuery } from '../../queries/index.ts';
import { RECORD_SOURCES, type Reads, type RecordSources } from '../../reads/index.ts';

interface Options {
  readonly reads: Reads;
  readonly propose: (command: Command) => Promise<Reply>;
}

export class CallRecords {
  readonly #options: Options;

  constructor(options: Options) {
    this.#options = options;
  }

  /** The seq of the last message of the answer with this id; 0 if there is none. */
  async answerSeq(context: string, id: string): Promise<number> {
    const { body } = await this.#options.reads.read(
      context,
      { verb: 'answer', id },
      'linearizable',
    );
    return Number(body);
  }

  /** These members of the request of the answer with this id; none without a record. Its messages are not parsed. */
  async request(
    context: string,
    { id, names }: { id: string; names: readonly string[] },
    freshness: Freshness,
  ): Promise<JsonObject> {
    const reading = this.#options.reads.read(context, { verb: 'call', id }, freshness);
    const answer = await reading.catch(nullOn('not_found'));
    const body = answer?.body ?? Buffer.alloc(0);
    const slices = new ByteSlices();
    await slices.spend(body.length);
    const request = membersOf(body, { start: 0, end: body.length }).get('request');
    await slices.spend(body.length);
    const members = request === undefined ? [] : [...membersOf(body, request)];
    await slices.spend(body.length);
    const named = members.filter(([name]) => names.includes(name));
    return Object.fromEntries(
      named.map(([name, { start, end }]) => [name, parseExact(body.toString('utf8', start, end))]),
    );
  }

  async sources(
    context: string,
    query: SourcesQuery,
    freshness: Freshness,
  ): Promise<RecordSources> {
    const { body } = await this.#options.reads.read(context, { verb: 'sources', query }, freshness);
    return decoded(RECORD_SOURCES.decode(body));
  }

  async add(context: string, call: Omit<CommandOf<'call_import'>, 'type' | 'context'>) {
    const reply = await this.#options.propose({ type: 'call_import', context, ...call });
    accepted(context, 'usage', reply);
  }
}
