/**
 * The audit trail: one JSON line for each call that it covers, with the hash of the node's line
 * before it. A line is handed to the operating system before its answer is sent, so a killed node
 * loses none that a client has seen answered.
 */
import { createHmac, hash } from 'node:crypto';
import { pino } from 'pino';
import type { Config } from '../config/config.ts';
import { messageOf, StartError } from '../base/errors.ts';
import type { Logger } from '../telemetry/log.ts';
import { auditProblem, HeadFile, TrailFile, unwritable, type Head } from './audit-file.ts';
import type { AuditLine } from './audit-line.ts';
import { AuditQuota, type Caller } from './audit-quota.ts';
import type { Grant, Key } from './grant.ts';

/** Time from the first line that is left out to the line that counts it; longer on a full disk. */
const COUNT_AFTER_MS = { usual: 5000, withoutRoom: 3_600_000 } as const;
/** Lines with a quota end this far above the free space at which appends are refused. */
const SPARE_BYTES = 256 * 1024 * 1024;
const KEY_ID_LENGTH = 12;

interface AuditOptions {
  readonly config: Pick<Config, 'audit' | 'dataDir' | 'diskSoftFreeBytes'>;
  readonly node: string;
  readonly logger: Pick<Logger, 'error'>;
  /** Keys that all nodes share, the preferred one first; none before the cluster is founded. */
  readonly clusterKeys: () => readonly Uint8Array[];
  readonly onLost: () => void;
}

type Output = TrailFile | { write(text: string): unknown };

export class AuditLog {
  readonly #output: Output;
  readonly #headFile: HeadFile;
  readonly #options: AuditOptions;
  readonly #quota = new AuditQuota(() => this.#hasRoom());
  #head: Head;
  #countTimer: NodeJS.Timeout | undefined;
  #isClosed = false;
  /** Takes the lines of calls that outlive a restart, so that there is one chain. */
  #successor: AuditLog | null = null;

  private constructor(output: Output, headFile: HeadFile, head: Head, options: AuditOptions) {
    this.#output = output;
    this.#headFile = headFile;
    this.#head = head;
    this.#options = options;
  }

  /** null for `off`. The data directory must exist. Throws StartError. */
  static open(options: AuditOptions, previous?: AuditLog | null): AuditLog | null {
    previous?.close();
    const { audit: target, dataDir } = options.config;
    if (target === 'off') return null;
    const problem = auditProblem(target, dataDir);
    if (problem !== null) throw new StartError(problem);
    try {
      const file = target === 'stdout' ? null : new TrailFile(target.path);
      const headFile = new HeadFile(dataDir);
      const head = file?.resume(options.node, headFile.read()) ?? headFile.read();
      const log = new AuditLog(file ?? pino.destination({ sync: true }), headFile, head, options);
      log.#storeHead(head);
      if (previous) previous.#successor = log;
      return log;
    } catch (error) {
      throw new StartError(unwritable(messageOf(error)));
    }
  }

  /**
   * Id of the grant's key, or of the key behind its token. It depends on the key of the cluster, so
   * a reader of the trail cannot test guesses against it.
   */
  keyIdOf(grant: Grant): string | undefined {
    const sha256 = (grant as Partial<Key>).sha256 ?? grant.issuerSha256;
    const [clusterKey] = this.#options.clusterKeys();
    if (!sha256 || clusterKey === undefined) return undefined;
    const mac = createHmac('sha256', clusterKey).update(`fastpaca key id ${sha256}`);
    return mac.digest('hex').slice(0, KEY_ID_LENGTH);
  }

  /** With `caller`, the line counts against its quota. Never throws: the call has had its effect. */
  write(line: AuditLine, caller: Caller | null = null): void {
    if (this.#successor !== null) return this.#successor.write(line, caller);
    if (caller === null || this.#quota.admits(line, caller, performance.now())) {
      return this.#append(line);
    }
    this.#countTimer ??= setTimeout(
      () => this.#writeCount(),
      this.#hasRoom() ? COUNT_AFTER_MS.usual : COUNT_AFTER_MS.withoutRoom,
    ).unref();
  }

  close(): void {
    if (this.#isClosed) return;
    this.#writeCount();
    this.#isClosed = true;
    this.#headFile.close();
    if (this.#output instanceof TrailFile) this.#output.close();
  }

  #hasRoom(): boolean {
    const free = this.#output instanceof TrailFile ? this.#output.freeBytes() : Infinity;
    return free >= this.#options.config.diskSoftFreeBytes + SPARE_BYTES;
  }

  #writeCount(): void {
    clearTimeout(this.#countTimer);
    this.#countTimer = undefined;
    const omitted = this.#quota.takeOmitted();
    if (omitted === null) return;
    const { count, since, callers } = omitted;
    const details = { count, since, callers: [...callers.values()] };
    this.#append({ who: null, via: 'none', tenant: null, what: 'omitted', context: null, details });
  }

  #append(fields: Partial<AuditLine>): void {
    const { node, logger, onLost } = this.#options;
    const before = this.#head;
    const chain = { n: before.n + 1, prev: before.sha256, lost: before.lost || undefined };
    const time = new Date().toISOString();
    const text = JSON.stringify({ time, node, type: 'audit', ...chain, ...fields });
    const head = { n: chain.n, sha256: hash('sha256', text), lost: 0 };
    // A kill between the two writes must not give one number to two lines. A file shows its last
    // line at the next start. Standard output does not, so there the line would show as missing.
    const isFile = this.#output instanceof TrailFile;
    try {
      if (!isFile) this.#storeHead(head);
      this.#output.write(`${text}\n`);
      if (isFile) this.#storeHead(head);
    } catch (error) {
      this.#storeHead({ ...before, lost: before.lost + 1 });
      onLost();
      logger.error({ type: 'audit_failed', err: error }, 'audit line lost');
    }
  }

  #storeHead(head: Head): void {
    this.#head = head;
    try {
      if (!this.#isClosed) this.#headFile.write(head);
    } catch (error) {
      const fields = { type: 'audit_head_failed', err: error };
      this.#options.logger.error(fields, 'head of the audit chain not stored');
    }
  }
}
