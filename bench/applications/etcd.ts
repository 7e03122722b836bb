/** Application on etcd: puts each message under a new key, through the leader's HTTP gateway. */
import { Pool } from 'undici';
import { messageJson } from '../load/text.ts';
import type { Application, Connection } from './types.ts';
import { Workload } from './workload.ts';

const base64 = (text: string): string => Buffer.from(text).toString('base64');

export function open({ urls: [url = ''], workers, messageBytes }: Connection): Application {
  const pool = new Pool(url, { connections: workers });
  const workload = new Workload(messageBytes);
  let sequence = 0;
  const put = async (id: string): Promise<number> => {
    const key = base64(`${id}/${String(sequence++).padStart(10, '0')}`);
    const { statusCode, body } = await pool.request({
      method: 'POST',
      path: '/v3/kv/put',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ key, value: base64(messageJson(workload.text())) }),
    });
    const answer = await body.json();
    if (statusCode !== 200) throw new Error(`${statusCode} ${JSON.stringify(answer)}`);
    return 0;
  };
  return {
    async fill(id, length) {
      for (let i = 0; i < length; i++) await put(id);
    },
    perform: put,
  };
}
