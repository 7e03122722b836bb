/**
 * Reads and writes the register of erased people (src/contexts/records/people/erased-people.ts),
 * from any node. Methods throw ApiError.
 */
import { hash } from 'node:crypto';
import { ERASED_PEOPLE_GROUP, pastErasures } from '../contexts/index.ts';
import type { CommandOf, PastErasure, Reply } from '../contexts/index.ts';
import { accepted } from '../queries/index.ts';
import { encodeForCluster, type Router } from '../replication/index.ts';
import { rowsOf, type Storage } from '../storage/index.ts';
import { RequestKind, type PeerNetwork } from '../transport/index.ts';
import { GroupRead, readHostedGroups, type GroupRouter } from './all-groups.ts';

/** 132 bits, so that no erasure is ever taken for that of another person. */
export const DIGEST_LENGTH = 22;

/** The name of a person in the register. It is stored for good, so it must never change. */
export function personDigest(tenant: string, person: string): string {
  const name = JSON.stringify([tenant, person.toWellFormed()]);
  return hash('sha256', name, 'base64url').slice(0, DIGEST_LENGTH);
}

interface ErasedPeopleOptions {
  readonly rows: Pick<Storage, 'get'>;
  readonly router: GroupRouter & Pick<Router, 'propose' | 'hasFormat'>;
  readonly network: Pick<PeerNetwork, 'request' | 'handle'>;
  readonly timeoutMs: number;
}

type Found = PastErasure & { readonly digest: string };
type Undo = Omit<CommandOf<'undo_erasure'>, 'type' | 'context'>;

export class ErasedPeople {
  readonly #options: ErasedPeopleOptions;
  readonly #read: GroupRead<{ digests: readonly string[] }, { found: Found[] }>;

  constructor(options: ErasedPeopleOptions) {
    this.#options = options;
    this.#read = new GroupRead(options, RequestKind.erasedPeople, ({ digests, groups }, deadline) =>
      readHostedGroups(options.router, { groups, deadline }, async () => {
        const rows = rowsOf(options.rows, ERASED_PEOPLE_GROUP);
        const foundOf = (digest: string): Found[] =>
          pastErasures(rows, digest).map((erasure) => ({ ...erasure, digest }));
        return { found: digests.flatMap(foundOf) };
      }),
    );
  }

  /** The recorded erasures of the people with these digests. The read is linearizable. */
  async find(digests: readonly string[]): Promise<Found[]> {
    const deadline = performance.now() + this.#options.timeoutMs;
    const parts = await this.#read.parts({ digests }, { groups: [ERASED_PEOPLE_GROUP], deadline });
    return parts.flatMap(({ found }) => found);
  }

  note(digest: string, scope: readonly number[]): Promise<void> {
    return this.#propose({ type: 'note_erasure', context: '', digest, scope });
  }

  undo(undo: Undo): Promise<void> {
    return this.#propose({ type: 'undo_erasure', context: '', ...undo });
  }

  async #propose(command: CommandOf<'note_erasure'> | CommandOf<'undo_erasure'>): Promise<void> {
    const { router } = this.#options;
    const bytes = encodeForCluster(router, command);
    const reply = (await router.propose(ERASED_PEOPLE_GROUP, bytes, 'essential')) as Reply;
    accepted('', command.type, reply);
  }
}
