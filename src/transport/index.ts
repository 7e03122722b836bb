/**
 * Authenticated links between nodes: TLS, frames, requests, and fencing of stale disks. Does not look at what it sends.
 */
export { ownAddress, resolveAddress } from './addresses.ts';
export { NoCommonKeyError, PEER_PATH, PeerDialer, PeerDoor, PeerKeys } from './channel.ts';
export { ClusterClock, MACHINE_TIME } from './clock.ts';
export { asBoolean, asCount, asList, asNullable, asObject, asOptional, asString, asText, decodeDocument, DocumentError, encodeDocument, type Decoder } from './documents.ts';
export { FENCED_FACT, isPermanent, readFenced, StoreFence } from './fencing.ts';
export { hedge } from './hedge.ts';
export { asFormats, asFoundingRecord, asMembers, CHECKPOINT_FACT, checkStoredName, compareNames, IdentityError, MEMBER_FIELDS, openIdentity, readFact, readFounded, recordDigest, renewIdentity, storedIdentity, writeFounded } from './identity.ts';
export type { Formats, FoundingRecord, Member, NodeIdentity } from './identity.ts';
export { LINK_PATH, readRefusal } from './link-dialer.ts';
export { PeerLinks } from './links.ts';
export { createServer } from './node-http.ts';
export { PeerRequests, RequestKind, type PeerNetwork } from './peer-network.ts';
export { PeerRegistry, PEERS_FACT } from './peer-registry.ts';
export { Ticker, Turn, type Every } from './timers.ts';
export { nameProblem, NodeTls, readCertificate, TlsError } from './tls.ts';
