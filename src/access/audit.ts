/**
 * The audit trail: one JSON line for each call that it covers. A line is handed to the operating
 * system before its answer is sent, so a killed node loses none that a client has seen answered.
 */
import { closeSync, fstatSync, openSync, statSync, writeSync } from 'node:fs';
import { pino } from 'pino';
import type { AuditTarget } from '../access-settings.ts';
import { messageOf, StartError } from '../errors.ts';
import type { Logger } from '../log.ts';

/** Interval at which a busy trail notices that its file was moved away. */
const REOPEN_CHECK_MS = 1000;

/** The fields are described in docs/security.md. */
export interface AuditLine {
  readonly who: string | null;
  readonly via: string;
  readonly issuer?: string | undefined;
  readonly tenant: string | null;
  readonly what: string;
  readonly context: string | null;
  readonly details?: object | undefined;
  readonly outcome: 'ok' | 'refused' | 'failed' | 'unknown';
  readonly status: number;
  readonly error?: string | undefined;
  readonly address: string;
  readonly forwarded_for?: string | undefined;
  readonly request_id?: string | undefined;
}

interface AuditOptions {
  readonly node: string;
  readonly logger: Logger;
  readonly onLost: () => void;
}

interface Output {
  write(text: string): unknown;
  close?(): void;
}

export class AuditLog {
  readonly #output: Output;
  readonly #options: AuditOptions;

  private constructor(output: Output, options: AuditOptions) {
    this.#output = output;
    this.#options = options;
  }

  /** null for `off`. Throws StartError. */
  static open(target: AuditTarget, options: AuditOptions): AuditLog | null {
    if (target === 'off') return null;
    if (target === 'stdout') return new AuditLog(pino.destination({ sync: true }), options);
    try {
      return new AuditLog(new RotatedFile(target.path), options);
    } catch (error) {
      throw new StartError(`FASTPACA_AUDIT cannot be written: ${messageOf(error)}.`);
    }
  }

  /** Never throws: the call has had its effect already. */
  write(line: AuditLine): void {
    const { node, logger, onLost } = this.#options;
    const head = { time: new Date().toISOString(), node, type: 'audit' };
    try {
      this.#output.write(`${JSON.stringify({ ...head, ...line })}\n`);
    } catch (error) {
      onLost();
      logger.error({ type: 'audit_failed', err: error }, 'audit line lost');
    }
  }

  close(): void {
    this.#output.close?.();
  }
}

/** Appends to a path, and begins a new file once logrotate has moved the old one. */
class RotatedFile implements Output {
  readonly #path: string;
  #fd: number;
  #checkedMs = performance.now();
  /** A full disk has left half a line. */
  #isTorn = false;

  constructor(path: string) {
    this.#path = path;
    this.#fd = openSync(path, 'a', 0o640);
  }

  write(text: string): void {
    if (performance.now() - this.#checkedMs >= REOPEN_CHECK_MS) this.#reopenIfMoved();
    const bytes = Buffer.from(this.#isTorn ? `\n${text}` : text);
    this.#isTorn = writeSync(this.#fd, bytes) < bytes.length;
    if (this.#isTorn) throw new Error('the disk took only a part of the line');
  }

  close(): void {
    closeSync(this.#fd);
    this.#fd = -1;
  }

  #reopenIfMoved(): void {
    if (statSync(this.#path, { throwIfNoEntry: false })?.ino !== fstatSync(this.#fd).ino) {
      const next = openSync(this.#path, 'a', 0o640);
      closeSync(this.#fd);
      this.#fd = next;
    }
    this.#checkedMs = performance.now();
  }
}
