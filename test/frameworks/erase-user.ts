/** Erases the contexts of a user who may return, so their ids stay usable. */
import { createClient } from '@fastpaca/client';

export async function eraseUser(userId: string): Promise<void> {
  const client = createClient();
  for await (const { id } of client.contexts({ user: userId })) {
    await client.deleteContext(id, { purge: true, keep_id: true });
  }
}
