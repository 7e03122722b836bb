/** Starts the machine's Chromium without its own windows, which would double its CPU. */
import { chromium, type Browser } from 'playwright-core';
import { tool } from './tools.ts';

/** An emulated GPU would take a core from the servers under test. */
const FLAGS = ['--disable-gpu', '--disable-software-rasterizer'];

export function launchChromium(...flags: string[]): Promise<Browser> {
  return chromium.launch({
    executablePath: tool('chromium-headless-shell'),
    args: [...FLAGS, ...flags],
  });
}
