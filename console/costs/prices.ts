/** The price table that the user enters. It stays in this browser; there are no default prices. */
import { signal } from '@preact/signals';
import { html } from 'htm/preact';
import { useRef, useState } from 'preact/hooks';
import { Confirm, type Html } from '../ui.ts';
import type { Price } from './sums.ts';

const STORAGE_KEY = 'fastpaca-prices';
/** Stands for all models without a price of their own, and for conversations without a model. */
const ANY_MODEL = '';
const PRICE_MAX = 1e9;
const CURRENCIES = Intl.supportedValuesOf('currency');
const FIELDS = [
  ['missed', 'Input'],
  ['cached', 'Cached input'],
  ['output', 'Output'],
] as const;

interface PriceTable {
  readonly currency: string;
  readonly models: ReadonlyMap<string, Price>;
}

const table = signal(storedTable());

function storedTable(): PriceTable {
  try {
    const { currency, models } = JSON.parse(localStorage.getItem(STORAGE_KEY) ?? '') as {
      currency: string;
      models: [string, Price][];
    };
    const isValid = models.every(([, price]) => FIELDS.every(([f]) => Number.isFinite(price[f])));
    if (isValid && CURRENCIES.includes(currency)) return { currency, models: new Map(models) };
  } catch {
    // A missing or damaged table counts as empty.
  }
  return { currency: 'USD', models: new Map() };
}

export function priceOf(model: string | null | undefined): Price | null {
  const { models } = table.value;
  return models.get(model ?? ANY_MODEL) ?? models.get(ANY_MODEL) ?? null;
}

/** Amounts below one keep three digits, as a call often costs less than a cent. */
/** `largest`: of a column, whose amounts all get its decimals. */
export function moneyText(amount: number | null, largest = amount ?? 0): string {
  if (amount === null) return 'no price';
  const { currency } = table.value;
  const isSmall = largest > 0 && largest < 1;
  const decimals = Math.min(8, 2 - Math.floor(Math.log10(largest)));
  const digits = isSmall ? { minimumFractionDigits: decimals } : {};
  return amount.toLocaleString('en', { style: 'currency', currency, ...digits });
}

interface PricesProps {
  /** Models of the conversations on the page. */
  readonly models: readonly (string | null | undefined)[];
}

export function PricesButton({ models }: PricesProps): Html {
  const [isOpen, setOpen] = useState(false);
  const isEmpty = table.value.models.size === 0;
  return html`
    <button class=${isEmpty ? 'primary' : null} onClick=${() => setOpen(true)}>
      ${isEmpty ? 'Enter prices' : 'Change prices'}
    </button>
    ${isOpen ? html`<${PricesDialog} models=${models} close=${() => setOpen(false)} />` : null}`;
}

function PricesDialog({ models, close }: PricesProps & { readonly close: () => void }): Html {
  const fields = useRef<HTMLDivElement>(null);
  const { currency, models: known } = table.value;
  const all = [ANY_MODEL, ...models.map((model) => model ?? ANY_MODEL), ...known.keys()];
  const names = [...new Set(all)].sort();
  const save = async (): Promise<void> => {
    const form = fields.current?.closest('form');
    if (!form) return;
    const next = tableOf(new FormData(form), names);
    localStorage.setItem(STORAGE_KEY, JSON.stringify({ ...next, models: [...next.models] }));
    table.value = next;
  };
  return html`<${Confirm} title="Prices per million tokens" action="Save" run=${save} close=${close}>
    <div class="prices" ref=${fields}>
      <p class="quiet">
        Copy them from your provider's price list. If it charges more for writing to the cache,
        enter that price as input. Prices stay in this browser.
      </p>
      ${names.map((name, row) => priceFields(name, row, known.get(name)))}
      <label>
        Currency
        <select name="currency">
          ${CURRENCIES.map((code) => html`<option selected=${code === currency}>${code}</option>`)}
        </select>
      </label>
    </div>
  <//>`;
}

function titleOf(model: string): string {
  return model === ANY_MODEL ? 'Any model' : model;
}

function priceFields(model: string, row: number, price: Price | undefined): Html {
  const inputs = FIELDS.map(
    ([field, label]) => html`<label>
      ${label}
      <input name=${`${row} ${field}`} type="number" min="0" max=${PRICE_MAX} step="any"
        defaultValue=${price?.[field] ?? ''} />
    </label>`,
  );
  const note = model === ANY_MODEL ? null : html` <span class="quiet">if it differs</span>`;
  return html`<fieldset key=${model}><legend>${titleOf(model)}${note}</legend>${inputs}</fieldset>`;
}

/** The browser has checked the range of the numbers. */
function tableOf(form: FormData, names: readonly string[]): PriceTable {
  const models = new Map<string, Price>();
  for (const [row, name] of names.entries()) {
    const texts = FIELDS.map(([field]) => String(form.get(`${row} ${field}`)));
    if (texts.every((text) => text === '')) continue;
    if (texts.includes('')) {
      throw new Error(`${titleOf(name)} needs all three prices. Enter the missing ones, or none.`);
    }
    const [missed = 0, cached = 0, output = 0] = texts.map(Number);
    models.set(name, { missed, cached, output });
  }
  return { currency: String(form.get('currency')), models };
}
