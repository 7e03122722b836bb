/** A read-only list whose elements are made when they are first read. Reading throws what `make` throws. */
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
