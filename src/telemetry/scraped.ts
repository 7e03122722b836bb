/** Metrics that are read at each scrape. A labelled counter would hash its labels at every event. */
import { Counter, Gauge, type Registry } from 'prom-client';

interface Description {
  /** One that ends in `_total` is a counter, any other a gauge. */
  readonly name: string;
  readonly help: string;
  readonly labelNames?: readonly string[];
}

/** The value of a series, then the values of its labels. */
type Series = readonly [value: number, ...labels: string[]];

export function addScraped(registry: Registry, metric: Description, read: () => Series[]): void {
  const Metric = metric.name.endsWith('_total') ? Counter : Gauge;
  const collect = (): void => {
    added.reset();
    for (const [value, ...labels] of read()) added.labels(...labels).inc(value);
  };
  const added: Counter | Gauge = new Metric({ ...metric, registers: [registry], collect });
}
