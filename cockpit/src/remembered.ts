import { useState } from "react";

const stored = () => (history.state ?? {}) as Record<string, unknown>;

/** Like useState, but the browser's history keeps the value under a key, so that Back restores it. Without a key it is not kept. */
export function useRemembered<T>(key: string | undefined, initial: T): [T, (value: T) => void] {
  const [value, setValue] = useState(() => (key && key in stored() ? (stored()[key] as T) : initial));
  function set(next: T) {
    setValue(next);
    if (key) history.replaceState({ ...stored(), [key]: next }, "");
  }
  return [value, set];
}
