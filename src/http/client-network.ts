/** The name under which limits count a client's address. */
import { isIPv6 } from 'node:net';
import ipaddr from 'ipaddr.js';

/** One client usually has a whole /64 network of IPv6, so all its addresses count as one. */
export function networkOf(ip: string): string {
  if (!isIPv6(ip)) return ip.toLowerCase();
  const address = ipaddr.IPv6.parse(ip.split('%')[0] ?? ip);
  if (address.isIPv4MappedAddress()) return address.toIPv4Address().toString();
  return new ipaddr.IPv6(address.parts.fill(0, 4)).toString();
}
