/** Trails that the node's own writer makes in a temporary folder. */
import assert from 'node:assert/strict';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { AuditLog, type AuditLine } from '../../src/access/index.ts';

export const LINE: AuditLine = {
  who: 'zoë',
  via: 'key',
  tenant: null,
  what: 'putContext',
  context: 'c',
  outcome: 'ok',
  status: 200,
  address: '127.0.0.1',
};

export class Trail {
  readonly path: string;
  readonly dataDir: string;
  readonly #node: string;
  #taken = 0;
  lost = 0;

  constructor(folder: string, node = 'node-1') {
    this.path = join(folder, 'audit.jsonl');
    this.dataDir = join(folder, node);
    this.#node = node;
  }

  open(diskSoftFreeBytes = 0, secret = 'secret'): AuditLog {
    fs.mkdirSync(this.dataDir, { recursive: true });
    const log = AuditLog.open({
      config: { audit: { path: this.path }, dataDir: this.dataDir, diskSoftFreeBytes },
      node: this.#node,
      logger: { error: () => undefined },
      clusterKeys: () => [Buffer.from(secret)],
      onLost: () => this.lost++,
    });
    assert.ok(log !== null);
    return log;
  }

  /** Starts, writes and stops. */
  run(count: number): void {
    const log = this.open();
    for (let i = 0; i < count; i++) log.write(LINE);
    log.close();
  }

  texts(): string[] {
    return fs.readFileSync(this.path, 'utf8').trimEnd().split('\n');
  }

  /** The lines since the last call. */
  take() {
    const texts = this.texts().filter(Boolean).slice(this.#taken);
    this.#taken += texts.length;
    return texts.map((text) => JSON.parse(text));
  }
}
