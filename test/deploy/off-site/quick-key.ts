/**
 * A key of a restic repository that opens at once. restic tunes its own keys to take half a second
 * of CPU in each command.
 */
import { execFileSync } from 'node:child_process';
import { createCipheriv, hash, randomBytes, scryptSync } from 'node:crypto';
import type { Terminal, Variables } from './terminal.ts';

const COST = { N: 128, r: 1, p: 1 };

/** The file that replaces those in the repository's folder `keys`. It has the same password. */
export async function quickKey(terminal: Terminal, env: Variables) {
  const master = await terminal.run('restic cat masterkey --no-lock --quiet', env);
  const [salt, nonce] = [randomBytes(64), randomBytes(16)];
  const key = scryptSync(env['RESTIC_PASSWORD'] ?? '', salt, 64, COST);
  const sealed = createCipheriv('aes-256-ctr', key.subarray(0, 32), nonce).update(master);
  const pad = createCipheriv('aes-128-ecb', key.subarray(32, 48), null).update(nonce);
  const macKey = `hexkey:${key.toString('hex', 48)}${pad.toString('hex')}`;
  const mac = execFileSync('openssl', ['mac', '-binary', '-macopt', macKey, 'poly1305'], {
    input: sealed,
  });
  const data = Buffer.concat([nonce, sealed, mac]).toString('base64');
  const text = JSON.stringify({ kdf: 'scrypt', ...COST, salt: salt.toString('base64'), data });
  return { name: hash('sha256', text), text };
}
