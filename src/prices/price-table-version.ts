/** The version of genai-prices, read without loading its table. A bundle with the table replaces this file. */
import { readFileSync } from 'node:fs';
import { findPackageJSON } from 'node:module';

export function priceTableVersion(): string {
  const path = findPackageJSON('@pydantic/genai-prices', import.meta.url) ?? '';
  return (JSON.parse(readFileSync(path, 'utf8')) as { version: string }).version;
}
