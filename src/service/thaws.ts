/** Brings the rows of cold contexts back through the log, for the writes that need them. */
import type { ArchiveReads } from '../../archiver/index.ts';
import { groupOf } from '../base/context-id.ts';
import { ApiError } from '../base/errors.ts';
import { within } from '../base/pause.ts';
import { repeatIfUnknown } from '../base/repeat-write.ts';
import type { Command, Reply } from '../contexts/index.ts';
import { packCommand } from '../ingest/index.ts';
import { encodeForCluster, type Router, type Urgency } from '../replication/index.ts';
import { accepted, notApplied } from '../queries/index.ts';

type Needed = Omit<Extract<Reply, { readonly code: 'image_needed' }>, 'ok' | 'code'>;

interface ThawOptions {
  readonly archive: Pick<ArchiveReads, 'image'>;
  readonly router: Pick<Router, 'propose' | 'hasFormat'>;
  readonly timeoutMs: number;
}

/** Only a delete or an erasure may put the rows of a cold context on a full disk. */
export function thawUrgency(command: Command): Urgency {
  const isErasure =
    command.type === 'clear' ||
    command.type === 'erase_author' ||
    command.type === 'erase_contributions' ||
    command.type === 'erase_copied' ||
    (command.type === 'edit' && command.erase === true);
  return isErasure || command.type === 'tombstone' ? 'essential' : 'normal';
}

export class Thaws {
  readonly #options: ThawOptions;
  readonly #running = new Map<string, Promise<boolean>>();

  constructor(options: ThawOptions) {
    this.#options = options;
  }

  /**
   * Resolves once the context no longer has that image. A large one goes on after the deadline, so
   * that a retry finds it hot. Throws ApiError with the outcome not_applied.
   */
  async thaw(
    context: string,
    needed: Needed,
    { urgency, deadline }: { urgency: Urgency; deadline: number },
  ): Promise<void> {
    let running = this.#running.get(context);
    if (running === undefined) {
      running = this.#sendPages(context, needed, urgency).finally(() =>
        this.#running.delete(context),
      );
      this.#running.set(context, running);
    }
    if (await within(deadline - performance.now(), running, false)) return;
    const message =
      'This conversation is still returning from the archive. Nothing was applied. Retry.';
    throw new ApiError('archive_unavailable', message, { outcome: 'not_applied' }, 1);
  }

  async #sendPages(
    context: string,
    { image, digest, pagesBack }: Needed,
    urgency: Urgency,
  ): Promise<true> {
    const { archive, router, timeoutMs } = this.#options;
    for (let page = pagesBack; ;) {
      const part = await archive.image(
        { context, image, digest },
        { from: page, count: 1 },
        timeoutMs,
      );
      if (!part.ok)
        throw new ApiError(
          part.code,
          part.message,
          { outcome: 'not_applied' },
          part.retryAfterSeconds,
        );
      const { manifest, pages } = part.value;
      const isLast = page === manifest.length - 1;
      const rows = pages.flat();
      const command = encodeForCluster(router, {
        type: 'thaw',
        context,
        image,
        page,
        isLast,
        rows,
      });
      const propose = () => router.propose(groupOf(context), packCommand(command), urgency);
      const reply = await repeatIfUnknown(propose).catch((error: unknown) => {
        throw notApplied(error);
      });
      const progress = accepted(context, 'cooling', reply as Reply);
      if (progress.image !== image) return true;
      page = progress.pagesBack;
    }
  }
}
