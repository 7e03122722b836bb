/** Links that send a request of a kind that the earlier version does not know, and log the answer. */
import { PeerLinks as EarlierLinks } from '../../../src/transport/links.ts';

export * from '../../../src/transport/links.ts';
const LATER_KIND = 250;

export class PeerLinks extends EarlierLinks {
  private readonly asking = setInterval(() => {
    for (const node of this.up())
      this.request(node, LATER_KIND as never, new Uint8Array(), 1000, (failure) =>
        console.log(JSON.stringify({ type: 'later_request', node, failure })),
      );
  }, 500);

  override close(): Promise<void> {
    clearInterval(this.asking);
    return super.close();
  }
}
