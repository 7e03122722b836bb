/** Node's HTTP module. An `import` would evaluate all exports, and `WebSocket` loads Node's own copy of undici. */
export const {
  createServer,
  request: httpRequest,
  STATUS_CODES,
} = process.getBuiltinModule('node:http');
