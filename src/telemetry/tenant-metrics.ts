/** Metrics by tenant. They are counted in plain numbers until a scrape. */
import { Counter, Gauge, type Registry } from 'prom-client';

/** Tenants with series of their own, the first ones since the start. */
const TENANTS_MAX = 1000;
/** No tenant can have this name. */
const OTHERS = '_other';

class TenantCounts {
  readonly byStatus = new Map<number, number>();
  bytes = 0;
  streams = 0;

  answered(status: number): void {
    this.byStatus.set(status, (this.byStatus.get(status) ?? 0) + 1);
  }
}

export function createTenantMetrics(registry: Registry): (tenant: string) => TenantCounts {
  const all = new Map<string, TenantCounts>();
  const registers: Registry[] = [];
  const requests = new Counter({
    name: 'fastpaca_tenant_requests_total',
    help: 'Completed requests of a tenant that were authorised, by status.',
    labelNames: ['tenant', 'status'],
    registers,
    collect() {
      this.reset();
      for (const [tenant, { byStatus }] of all) {
        for (const [status, count] of byStatus) this.inc({ tenant, status }, count);
      }
    },
  });
  const bodyBytes = new Counter({
    name: 'fastpaca_tenant_body_bytes_total',
    help: 'Bytes in the request bodies of a tenant.',
    labelNames: ['tenant'],
    registers,
    collect() {
      this.reset();
      for (const [tenant, { bytes }] of all) this.inc({ tenant }, bytes);
    },
  });
  const openStreams = new Gauge({
    name: 'fastpaca_tenant_streams_open',
    help: 'Open streams of a tenant.',
    labelNames: ['tenant'],
    registers,
    collect() {
      for (const [tenant, { streams }] of all) this.set({ tenant }, streams);
    },
  });
  for (const metric of [requests, bodyBytes, openStreams]) registry.registerMetric(metric);
  return (tenant) => {
    const name = all.has(tenant) || all.size < TENANTS_MAX ? tenant : OTHERS;
    const counts = all.get(name) ?? new TenantCounts();
    all.set(name, counts);
    return counts;
  };
}
