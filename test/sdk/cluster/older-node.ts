/** A `fetch` before a node that refuses the given fields and parameters, as an earlier release does. */
export function olderNode(...unknown: string[]): typeof fetch {
  return async (url, init) => {
    const body = typeof init?.body === 'string' ? JSON.parse(init.body) : {};
    const names = [...new URL(String(url)).searchParams.keys(), ...Object.keys(body)];
    const path = names.find((name) => unknown.includes(name));
    if (path === undefined) return fetch(url, init);
    const refusal = { error: 'invalid_request', message: `Unknown field "${path}".`, path };
    return Response.json(refusal, { status: 400 });
  };
}
