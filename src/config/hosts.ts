/** Hosts in the addresses of settings. */

export function isLoopback(host: string): boolean {
  return /^(127(\.\d+){1,3}|::1|localhost)$/i.test(host);
}

/** The host of host:port, an IPv6 address without its brackets. */
export function hostOf(address: string): string {
  return address.slice(0, address.lastIndexOf(':')).replace(/^\[(.*)\]$/, '$1');
}
