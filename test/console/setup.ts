/** The console in a real browser, wide and narrow, light and dark. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Browser, BrowserContext, Page } from 'playwright-core';
import type { AxeResults } from 'axe-core';
import { createClient, type Client } from '../../sdk/src/index.ts';
import { launchChromium } from '../support/chromium.ts';
import { ClusterProcesses } from '../support/processes.ts';

export const KEY = 'a-key-of-24-characters-x';
const AXE = readFileSync(new URL('../../node_modules/axe-core/axe.min.js', import.meta.url), 'utf8');
const DESK = { width: 1440, height: 900, colorScheme: 'light' } as const;
export const PHONE = { width: 390, height: 844, colorScheme: 'dark' } as const;

export class ConsoleBrowser {
  readonly cluster: ClusterProcesses;
  readonly client: Client;
  readonly #browser: Browser;

  private constructor(cluster: ClusterProcesses, browser: Browser) {
    this.cluster = cluster;
    this.client = createClient({ baseUrl: cluster.node(0).url, apiKey: KEY });
    this.#browser = browser;
  }

  static async start(nodes: number, env: Record<string, string> = {}): Promise<ConsoleBrowser> {
    const cluster = await ClusterProcesses.start(nodes, { FASTPACA_API_KEY: KEY, ...env });
    try {
      return new ConsoleBrowser(cluster, await launchChromium());
    } catch (error) {
      await cluster.stop();
      throw error;
    }
  }

  async stop(): Promise<void> {
    await this.#browser.close();
    await this.cluster.stop();
  }

  /**
   * Opens the console at `link` (such as `#/cluster`) and runs `flow`. What is then shown must be accessible in each view.
   * SCREENSHOTS=FOLDER saves how it looks, as NAME-WIDTH-SCHEME.png. `key`: what the tab has kept.
   */
  async inAllViews(name: string, link: string, flow: (page: Page) => Promise<void>, key = KEY): Promise<void> {
    await this.inOneView(link, key, async (page) => {
      await flow(page);
      for (const { width, height, colorScheme } of [DESK, PHONE]) {
        await page.setViewportSize({ width, height });
        await page.emulateMedia({ colorScheme });
        await this.#inspect(page, `${name}-${width}-${colorScheme}`);
      }
    });
  }

  /** Runs `flow`, in which nothing may fail or break the security policy. */
  async inOneView(link: string, key: string, flow: (page: Page) => Promise<void>): Promise<void> {
    const context = await this.#browser.newContext({ viewport: DESK, reducedMotion: 'reduce' });
    try {
      const { page, problems } = await this.#open(context, link, key);
      await flow(page);
      assert.deepEqual(problems, []);
    } finally {
      await context.close();
    }
  }

  async #open(context: BrowserContext, link: string, key: string): Promise<{ page: Page; problems: string[] }> {
    const { url } = this.cluster.node(0);
    await context.addInitScript((kept) => void (sessionStorage.getItem('fastpaca-key') ?? sessionStorage.setItem('fastpaca-key', kept)), key);
    context.setDefaultTimeout(60_000);
    const page = await context.newPage();
    const problems: string[] = [];
    page.on('pageerror', ({ message }) => problems.push(message));
    // Also violations of the policy. Refused calls are for the page to show.
    page.on('console', (message) => void (message.type() === 'error' && ![`${url}/v1/`, `${url}/health/ready`].some((start) => message.location().url.startsWith(start)) && problems.push(message.text())));
    page.on('request', (request) => void (/^https?:/.test(request.url()) && !request.url().startsWith(url) && problems.push(request.url())));
    await page.goto(`${url}/console/${link}`);
    return { page, problems };
  }

  async #inspect(page: Page, name: string): Promise<void> {
    const folder = process.env['SCREENSHOTS'];
    if (folder !== undefined) {
      await mkdir(folder, { recursive: true });
      await page.screenshot({ path: join(folder, `${name}.png`) });
    }
    await page.evaluate(`void (window.axe ?? (() => { ${AXE}\n })())`);
    const { violations } = await page.evaluate<AxeResults>(`axe.run({ resultTypes: ['violations'] })`);
    assert.deepEqual(violations.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html).slice(0, 3).join(' ')}`), [], name);
    const overflow = await page.evaluate('document.documentElement.scrollWidth - innerWidth');
    assert.ok(Number(overflow) <= 0, `${name}: the page is ${overflow} px too wide`);
  }
}
