/** Starts the machine's Chromium. */
import { chromium, type Browser } from 'playwright-core';
import { tool } from './tools.ts';

/** An emulated GPU would take a core from the servers under test. */
const FLAGS = ['--disable-gpu', '--disable-software-rasterizer'];

export function launchChromium(...flags: string[]): Promise<Browser> {
  return chromium.launch({ executablePath: tool('chromium'), args: [...FLAGS, ...flags] });
}
