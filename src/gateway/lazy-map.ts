/**
 * Like `sources.map(make)`, but computes each element when it is first read. Reading an element can
 * therefore throw whatever `make` throws.
 */
export function lazyMap<S, T>(
  sources: readonly S[],
  make: (source: S, index: number) => T,
): readonly T[] {
  const elements = sources.map((): T | undefined => undefined);
  return new Proxy(elements as T[], {
    get(target, name) {
      const index = typeof name === 'string' ? Number(name) : -1;
      const source = sources[index];
      return source === undefined
        ? Reflect.get(target, name)
        : (target[index] ??= make(source, index));
    },
  });
}
