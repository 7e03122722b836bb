/** Keyset pagination: each page continues after the last row of the page before. */

/**
 * `readAfter` returns at most `limit` rows, and gets undefined for the first page. The last page is
 * the first that is not full, so it may be empty.
 */
export async function* pages<Row>(
  limit: number,
  readAfter: (last: Row | undefined) => Promise<readonly Row[]>,
): AsyncGenerator<readonly Row[]> {
  let page: readonly Row[] = [];
  do {
    page = await readAfter(page.at(-1));
    yield page;
  } while (page.length >= limit);
}
