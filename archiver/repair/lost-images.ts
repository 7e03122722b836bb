/** Checks many images against their digests. Postgres hashes the pages, so none is sent. */
import { decodeManifest, type ImageName } from '../images/image.ts';
import type { Queryable } from '../postgres.ts';

/** Pages that one statement hashes. */
const HASHED_PAGES = 512;

const MANIFESTS = `
SELECT (SELECT manifest FROM fastpaca_images i WHERE i.context_id = n.id AND i.image = n.image) AS manifest
FROM unnest($1::text[], $2::int8[]) WITH ORDINALITY AS n(id, image, place) ORDER BY place`;

/** As `digestOf`. */
const BAD_PAGES = `
SELECT DISTINCT id AS context FROM unnest($1::text[], $2::int8[], $3::int[], $4::text[]) AS n(id, image, page, digest)
WHERE (SELECT starts_with(translate(encode(sha256(bytes), 'base64'), '+/', '-_'), n.digest) FROM fastpaca_image_pages p
  WHERE p.context_id = n.id AND p.image = n.image AND p.page = n.page) IS NOT TRUE`;

/** The contexts whose image is missing or damaged. */
export async function lostImages(
  client: Queryable,
  names: readonly ImageName[],
): Promise<Set<string>> {
  const lost = new Set<string>();
  if (names.length === 0) return lost;
  const { rows } = await client.query<{ manifest: Buffer | null }>(MANIFESTS, [
    names.map(({ context }) => context),
    names.map(({ image }) => image),
  ]);
  const pages = names.flatMap((name, i) => {
    const stored = rows[i]?.manifest ?? null;
    const manifest = stored && decodeManifest(stored, name.digest);
    if (manifest === null) lost.add(name.context);
    return (manifest ?? []).map(({ digest }, page) => ({ ...name, page, digest }));
  });
  for (let at = 0; at < pages.length; at += HASHED_PAGES) {
    const some = pages.slice(at, at + HASHED_PAGES);
    const bad = await client.query<{ context: string }>(BAD_PAGES, [
      some.map(({ context }) => context),
      some.map(({ image }) => image),
      some.map(({ page }) => page),
      some.map(({ digest }) => digest),
    ]);
    for (const { context } of bad.rows) lost.add(context);
  }
  return lost;
}
